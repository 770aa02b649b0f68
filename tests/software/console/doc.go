// Package console tests the console in a real Chromium, against nodes that are real processes.
//
//	go test .                                         the tests; they need Debian's package chromium
//	go test -run TestScreens -screens DIR             a picture of each page in each state
//	go test -run TestCost -cost 10000000 -v           what an open console costs a node
//	go test -run TestPicture -picture ../../../docs/console.png -timeout 0
//
// Make that picture smaller with pngquant before you commit it.
package console
