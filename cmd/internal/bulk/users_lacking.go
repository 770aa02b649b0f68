package bulk

// This file tells the denial of a command that raftcask lacks from a misspelled denial of one that
// it has. Package acl knows the commands of Redis 7.4, so only later ones and modules are here.

import (
	"slices"
	"strings"
)

var (
	// laterNames has commands and categories of Redis 8 and Valkey 9, and two aliases of Redis 6. A
	// name that ends in | stands for a command and all its subcommands.
	laterNames = strings.Fields(`host: post stralgo
		@array @bloom @cms @cuckoo @graph @json @search @tdigest @timeseries @topk @vectorset
		vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
		arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset
		arnext arop arring arscan arseek arset
		digest increx sflush trimslots xcfgset xidmprecord xnack hotkeys| commandlog| clusterscan
		client|import-source script|show cluster|slot-stats cluster|migration cluster|syncslots
		cluster|migrateslots cluster|cancelslotmigrations cluster|getslotmigrations cluster|flushslot
		sentinel|get-primary-addr-by-name sentinel|is-primary-down-by-addr sentinel|primaries sentinel|primary`)
	// modulePrefixes stand before a dot in the commands of Redis's and Valkey's modules.
	modulePrefixes = strings.Fields("_ft ai bf cf cms ft graph json rg search tdigest timeseries topk ts")
)

// isLackedCommand reports whether a name in a rule is known to mean something in Redis that
// raftcask lacks.
func isLackedCommand(name string) bool {
	name = strings.ToLower(name)
	if slices.Contains(laterNames, name) {
		return true
	}
	if !denial.MatchString("-" + name) { // after a stray character, a command of ours may follow
		return false
	}
	module, _, isDotted := strings.Cut(name, ".")
	container, _, _ := strings.Cut(name, "|")
	return slices.Contains(laterNames, container+"|") || isDotted && slices.Contains(modulePrefixes, module)
}
