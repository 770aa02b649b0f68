// A module of its own, so that the browser's driver never enters the product's dependencies.
module github.com/raftcask/raftcask/tests/software/console

go 1.27.0

require (
	github.com/chromedp/chromedp v0.25.0
	github.com/raftcask/raftcask v0.0.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/chromedp/cdproto v0.162.7 // indirect
	github.com/go-json-experiment/json v0.0.0-20260213210345-44df1a37e875 // indirect
	github.com/gofrs/flock v0.13.2 // indirect
	github.com/redis/go-redis/v9 v9.24.1 // indirect
	go.uber.org/atomic v1.12.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)

replace github.com/raftcask/raftcask => ../../..
