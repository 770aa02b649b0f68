// Command pack writes those files of a release that describe or wrap a built program. The script
// deploy/package/build runs it in the root of the repository. The result goes to standard output.
//
//	pack licenses PROGRAM                          the licenses and notices of all that it links
//	pack sbom VERSION PROGRAM…                     a bill of materials, in CycloneDX's JSON
//	pack image VERSION CONTAINERFILE DIRECTORY…    an OCI archive, with an image for each directory
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
)

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "pack:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, args []string) error {
	switch {
	case len(args) == 2 && args[0] == "licenses":
		return writeLicenses(out, args[1])
	case len(args) > 2 && args[0] == "sbom":
		return writeBill(out, args[1], args[2:])
	case len(args) > 3 && args[0] == "image":
		return writeImages(out, args[1], args[2], args[3:])
	}
	return errors.New("wrong arguments: see go doc ./deploy/package/internal/pack")
}

// object is a JSON object. Its keys are written in order, so two runs give the same bytes.
type object = map[string]any
