// Package console tests the console in a real Chromium, against nodes that are real processes.
//
//	go test .                                         the tests; they need Debian's package chromium
//	go test -run TestScreens -screens DIR             a picture of each page in each state
//	go test -run TestPicture -picture ../../../docs/console.png -timeout 0
package console
