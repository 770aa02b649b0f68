package keyspace

// CodePrefix begins the records of loaded scripts and of libraries of functions, in the formats of
// package eval. They need feature level 3. FLUSHALL keeps them.
const CodePrefix = Prefix + "S"

// The records through which all others with CodePrefix are found. Nobody may modify these slices.
var (
	// ScriptQueue says which scripts have records of their own.
	ScriptQueue = []byte(CodePrefix + "#")
	// Libraries lists the libraries and their functions.
	Libraries = []byte(CodePrefix + "=")
)
