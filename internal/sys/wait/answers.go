package wait

import "context"

// Answers has what other nodes have said since the commands of a pipeline arrived. An answer that
// was asked for after that moment is recent enough for each of these commands, so they need one
// round trip together. It is for one goroutine.
type Answers map[string]any

type answersKey struct{}

// WithAnswers returns a context in which Shared uses a, unless that is nil.
func WithAnswers(ctx context.Context, a Answers) context.Context {
	return context.WithValue(ctx, answersKey{}, a)
}

// Shared returns the result of ask, or the answer that the pipeline has to this request already.
func Shared[T any](ctx context.Context, key string, ask func() T) T {
	answers, _ := ctx.Value(answersKey{}).(Answers)
	if known, ok := answers[key].(*T); ok {
		return *known
	}
	answer := ask()
	if answers != nil {
		answers[key] = &answer
	}
	return answer
}
