// Package cold tests commands on data that the page cache lacks. It runs a real executor, proposer
// and engine in virtual time, with a model of the page cache.
package cold
