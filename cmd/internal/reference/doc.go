// Package reference makes the pages in docs/reference, and checks the links of all documents. It
// has only tests, so nothing of it is in the program.
//
//	go test ./cmd/internal/reference    fails if a page is stale
//	make docs                           writes the pages
//
// The prose of each page is a template in testdata. Its facts come from the code:
//
//	commands.md  the table of package command, and the recorded table of Redis
//	settings.md  the flags of serve, and a running node's answers to CONFIG
//	cli.md       the program's help
//	errors.md    Reply.Outcome, and what the SDK does with each reply
//	metrics.md   a scrape of a running node
//	limits.md    constants, which are read from the source so that they need not be exported;
//	             likewise redelivery.md, failures.md, recovery.md and imports.md
//
// A new command, flag or metric needs only "make docs". A new error code, HTTP route or limit needs
// a line in its template.
package reference
