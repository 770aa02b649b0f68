// Package joblib knows the keys and the formats of well-known job libraries. Each library has one
// file, with one recognizer. Redelivery, doctor and the console all ask here.
//
//	job, ok := joblib.Parse(list, element)
//	fmt.Println(job.Library, job.Name) // Sidekiq Mailer
//
// All functions are pure, and take any bytes.
package joblib

import (
	"bytes"
	"encoding/json"
)

// The libraries, as reports name them.
const (
	Sidekiq = "Sidekiq"
	Celery  = "Celery"
	Resque  = "Resque"
	RQ      = "RQ"
)

// Job is what an element says about itself. Only Library is always set.
type Job struct {
	Library string `json:"system"`
	Name    string `json:"name,omitempty"`
	Args    string `json:"args,omitempty"`
	Error   string `json:"error,omitempty"`
	// EnqueuedAt is a Unix time in seconds or in milliseconds.
	EnqueuedAt float64 `json:"at,omitempty"`
	// OldestAtTail says that the library pushes at the head of its lists, and pops at the tail.
	OldestAtTail bool `json:"oldest_at_tail,omitempty"`
}

// IsJob reports whether an element of a list is a job of one of the libraries. It sees each pop, so
// it parses nothing. Sidekiq and Resque both name a class, and give their lists the same names.
func IsJob(list, element []byte) bool {
	if isRQQueue(list) || isKombuMessage(element) {
		return true
	}
	return isObject(element) && prefixThrough(list, queueInfix) != nil && bytes.Contains(element, []byte(`"class"`))
}

// Parse recognizes a job that is a member of the collection with the given key. RQ's members are
// only ids; see RQJobPrefix.
func Parse(key, member []byte) (job Job, ok bool) {
	if job, ok := parseSidekiq(member); ok {
		return job.describe(member), true
	}
	if job, ok := parseCelery(member); ok {
		return job, true
	}
	return parseResque(key, member)
}

// queueInfix stands between the namespace and the name in the queues of Sidekiq, Resque and RQ.
const queueInfix = ":queue:"

// prefixThrough returns a key up to the end of an infix, or nil. A key without a namespace lacks the
// first colon of the infix.
func prefixThrough(key []byte, infix string) []byte {
	if bytes.HasPrefix(key, []byte(infix[1:])) {
		return key[:len(infix)-1]
	}
	if i := bytes.Index(key, []byte(infix)); i >= 0 {
		return key[:i+len(infix)]
	}
	return nil
}

func isObject(element []byte) bool { return bytes.HasPrefix(element, []byte("{")) }

// decode fills fields if the element is a JSON object that contains hint.
func decode(element []byte, hint string, fields any) {
	if isObject(element) && bytes.Contains(element, []byte(hint)) {
		_ = json.Unmarshal(element, fields) // a field of another type stays empty, as all do without JSON
	}
}

// inside returns the text between the brackets of a JSON array.
func inside(array json.RawMessage) (text string, ok bool) {
	if !bytes.HasPrefix(array, []byte("[")) {
		return "", false
	}
	return string(array[1 : len(array)-1]), true
}
