// Package threshold marks the sizes at which the code changes its method, for example from one
// record to a tree, or from one step to several.
//
//	if members >= threshold.Count(bufferedFrom) {
//
// In the real program, Count and Bytes return their argument, and the compiler removes the call.
// With the build tag "simulation", tests/sim may lower the result, so that small data reaches the
// code for large data. Equal arguments give equal results throughout a process.
//
// Mark only a size on which no guarantee and no format depends, and never a limit at which a
// command is refused.
package threshold
