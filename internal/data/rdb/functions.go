package rdb

// This file has the payload of FUNCTION DUMP: for each library the byte 245 and its code, as a
// string, and then the usual footer.

import "errors"

const libraryForm, prereleaseLibraryForm = 245, 246

// The errors of ReadLibraries, in Redis's words.
var (
	errPrerelease = errors.New("Pre-GA function format not supported")
	errNoLibrary  = errors.New("given type is not a function")
	errLibrary    = errors.New("Failed loading library payload") //nolint:staticcheck // Redis's wording
)

// DumpLibraries returns the payload of libraries, given their code.
func DumpLibraries(codes [][]byte) []byte {
	var b []byte
	for _, code := range codes {
		b = appendString(append(b, libraryForm), code)
	}
	return withFooter(b)
}

// ReadLibraries returns the code of the libraries in a payload that is Valid. The error is
// ErrTooLarge if they have more than maxBytes, counted as in Read.
func ReadLibraries(payload []byte, maxBytes int) (codes [][]byte, err error) {
	d := decoder{reader: payload[:len(payload)-dumpFooter], maxBytes: maxBytes}
	err = attempt(func() {
		for len(d.reader) > 0 {
			switch d.byte() {
			case libraryForm:
				codes = append(codes, d.count(d.string()))
			case prereleaseLibraryForm:
				must(errPrerelease)
			default:
				must(errNoLibrary)
			}
		}
	})
	if errors.Is(err, ErrFormat) {
		return nil, errLibrary
	}
	if err != nil {
		return nil, err
	}
	return codes, nil
}
