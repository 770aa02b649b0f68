package joblib

import (
	"bytes"
	"strings"
)

// PrioritySeparator stands between a queue's name and a priority. Celery has a list for each.
const PrioritySeparator = "\x06\x16"

// parseCelery recognizes a task. Celery's other messages, such as events, are no jobs.
func parseCelery(element []byte) (Job, bool) {
	var fields struct {
		Headers struct{ Task, ArgsRepr, KwargsRepr string }
	}
	decode(element, `"headers"`, &fields)
	headers := fields.Headers
	if headers.Task == "" {
		return Job{}, false
	}
	var args []string
	for _, repr := range []string{headers.ArgsRepr, headers.KwargsRepr} {
		if text := withoutBrackets(repr); text != "" && text != "{}" {
			args = append(args, text)
		}
	}
	return Job{Library: Celery, Name: headers.Task, Args: strings.Join(args, ", "), OldestAtTail: true}, true
}

// withoutBrackets returns the inside of a tuple or a list as Python prints it, and other texts whole.
func withoutBrackets(repr string) string {
	if len(repr) < 2 {
		return repr
	}
	last := len(repr) - 1
	if ends := repr[:1] + repr[last:]; ends != "()" && ends != "[]" {
		return repr
	}
	return strings.TrimSuffix(repr[1:last], ",")
}

// IsKombuPop reports whether Kombu, the transport below Celery, has popped an element with a command.
// It parses nothing, because it sees each job. Kombu writes the body first, and sends only BRPOP.
func IsKombuPop(command string, element []byte) bool {
	return command == "brpop" && isKombuMessage(element)
}

func isKombuMessage(element []byte) bool {
	return bytes.HasPrefix(element, []byte(`{"body":`)) && bytes.Contains(element, []byte(`"delivery_tag"`))
}

// CutPriority splits the key of a list into Celery's queue and a priority. It returns any other key
// whole, with no priority.
func CutPriority(key []byte) (queue, priority []byte) {
	queue, priority, _ = bytes.Cut(key, []byte(PrioritySeparator))
	isNumber := len(priority) > 0 && len(bytes.TrimLeft(priority, "0123456789")) == 0
	if len(queue) == 0 || !isNumber {
		return key, nil
	}
	return queue, priority
}
