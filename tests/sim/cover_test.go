package main

import "testing"

func TestCoverageIsSummedByPackageAndByTree(t *testing.T) {
	const profile = "mode: set\n" +
		module + "cluster/node.go:1.1,2.2 3 1\n" +
		module + "cluster/node.go:3.1,4.2 1 0\n" +
		module + "cluster/propose/tx.go:1.1,2.2 4 0\n"
	const want = `  37.5 % ./... (3 of 8)
  75.0 % cluster (3 of 4)
  37.5 % cluster/... (3 of 8)
   0.0 % cluster/propose (0 of 4)
`
	if got := coverageTable(profile); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
