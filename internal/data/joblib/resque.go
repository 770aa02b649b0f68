package joblib

import "encoding/json"

// parseResque needs the key too, because a job of Resque has only two fields with common names.
func parseResque(key, element []byte) (Job, bool) {
	if prefixThrough(key, queueInfix) == nil {
		return Job{}, false
	}
	var fields struct {
		Class string
		Args  json.RawMessage
	}
	decode(element, `"class"`, &fields)
	args, isArray := inside(fields.Args)
	if fields.Class == "" || !isArray {
		return Job{}, false
	}
	return Job{Library: Resque, Name: fields.Class, Args: args}, true
}
