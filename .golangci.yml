# golangci-lint v2.16.0 (pinned in the Makefile). An exclusion stands beside its reason.
version: "2"

run:
  tests: true

linters:
  default: none
  enable:
    - bodyclose # an unclosed response body keeps its connection
    - copyloopvar
    - durationcheck # time.Duration times time.Duration
    - errcheck
    - errorlint # errors are compared with errors.Is/As, never by text or identity
    - forbidigo
    - gocritic
    - govet
    - ineffassign
    - makezero
    - misspell
    - nilerr # an error that was seen and not returned
    - nolintlint
    - reassign # another package's variables are not ours to set
    - revive
    - staticcheck
    - unconvert
    - unused
    - usestdlibvars
    - wastedassign

  settings:
    errcheck:
      # `_ = f()` is how an error is discarded on purpose, with a comment that says why.
      check-blank: false
      check-type-assertions: true
      exclude-functions:
        # Printing to a terminal or into memory: there is nobody left to tell.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*strings.Builder).WriteString
        - (*bytes.Buffer).Write
    forbidigo:
      forbid:
        - pattern: ^synctest\.Test$
          msg: use vtime.Test, which also works under the race detector
    gocritic:
      disabled-checks:
        - appendAssign # x = append(y[:n:n], …) copies on purpose; forgotten results are caught by the compiler
        - ifElseChain # an else-if chain over different conditions reads better than switch { case … }
        - singleCaseSwitch # type switches grow
    govet:
      enable-all: true
      disable:
        - fieldalignment # fields are grouped by owner and lock (STYLE), not by size
        - shadow # err in an inner scope is idiomatic; real mistakes are caught by unused and ineffassign
    misspell:
      locale: US
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: atomic
        - name: blank-imports
        - name: context-as-argument
        - name: context-keys-type
        - name: defer
          arguments: [[call-chain, loop, method-call, recover, immediate-recover]] # "return" is fine: a deferred closure may set results
        - name: dot-imports
        - name: empty-block
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: errorf
        - name: exported
          arguments: [disableStutteringCheck] # transport.transportError does not exist here; bitcask.BitcaskX neither
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: time-equal
        - name: unexported-return
        - name: unreachable-code
        - name: var-declaration
        - name: waitgroup-by-value

    staticcheck:
      checks:
        - all
        - -QF1008 # the name of an embedded field may say whose method it is
        - -ST1000 # package comments: revive
        - -ST1003 # names: revive
        - -ST1016
        - -ST1020 # revive's exported asks for comments, their form is free
        - -ST1021
        - -ST1022

  exclusions:
    generated: strict
    rules:
      - path: (internal/rig/vtime|tests/sim/world)/
        linters: [forbidigo]
        # These two packages make the bubbles of all other tests.
      - path: _test\.go
        linters: [bodyclose, errcheck]
        text: "(Close|RemoveAll|response body)"
        # Tests end with their process and its temporary directory: a failed clean-up cannot hide a failed promise.
      - path: _test\.go
        linters: [errcheck]
        source: '\.\([\w.*\[\]]+\)'
        # A type assertion that panics fails its test, which is what it is for there.
      - linters: [staticcheck]
        text: 'SA1019: filippo\.io/age\.(ParseRecipients|GenerateX25519Identity) '
        # Users' backups are encrypted to X25519 keys, which the successors of these functions refuse.
      - linters: [staticcheck]
        text: S1005
        source: '_ = <-'
        # errcheck demands this form where an error from a channel is dropped.

formatters:
  enable:
    - gofmt
    - goimports
  settings:
    goimports:
      local-prefixes: [github.com/raftcask/raftcask]
