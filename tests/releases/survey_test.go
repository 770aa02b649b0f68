package releases

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	flagInHelp    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)`)
	commandInHelp = regexp.MustCompile(`(?m)^  (\S+)`)
)

// surveyHelp adds the subcommands and flags that the help shows, from the given command down.
func (p program) surveyHelp(t *testing.T, found offers, words ...string) {
	help := p.run(t, slices.Concat(words, []string{"--help"})...)
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	for _, match := range flagInHelp.FindAllStringSubmatch(flags, -1) {
		for _, flag := range match[1:] {
			if flag != "" && flag != "-h" && flag != "--help" {
				found.add("flag", slices.Concat(words, []string{flag})...)
			}
		}
	}
	commands := ""
	for _, rest := range strings.Split(help, " Commands:\n")[1:] {
		group, _, _ := strings.Cut(rest, "\n\n")
		commands += group + "\n"
	}
	for _, match := range commandInHelp.FindAllStringSubmatch(commands, -1) {
		sub := slices.Concat(words, match[1:])
		found.add("command", sub...)
		if match[1] != "help" && match[1] != "completion" {
			p.surveyHelp(t, found, sub...)
		}
	}
}

// accepts asks the program about a command, a flag or a setting, in a way that runs nothing.
func (p program) accepts(t *testing.T, line string) bool {
	kind, name, _ := strings.Cut(line, "\t")
	words := strings.Fields(name)
	switch kind {
	case "command":
		help, _, _ := p.try(t, append(words, "--help")...) // for an unknown command, that of its parent
		return strings.Contains(help, "Usage:\n  raftcask "+name)
	case "flag":
		_, stderr, _ := p.try(t, slices.Insert(words, len(words)-1, "--help")...) // it may lack its value
		return !strings.Contains(stderr, "unknown")
	}
	config := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(config, []byte(name+": x\nso-that-no-node-starts: x\n"), 0o600))
	_, stderr, _ := p.try(t, "serve", "--config", config)
	return !strings.Contains(stderr, fmt.Sprintf("unknown key %q", name))
}

// surveyAnswers runs a cluster and the tools around it, and adds the names in their answers. Some
// names appear only after a while, so it waits for those in want.
func (p program) surveyAnswers(t *testing.T, found, want offers) {
	home, tree := t.TempDir(), t.TempDir()
	nodes := newNodes(t, home, 3)
	p.serve(t, nodes, "--bootstrap-expect", "3")
	ask := func(title string, args ...string) {
		out := p.run(t, slices.Concat(strings.Fields(title), args, []string{"--output", "json"})...)
		for values := json.NewDecoder(strings.NewReader(out)); values.More(); {
			var value any
			must(t, values.Decode(&value))
			addFields(found, title+":", "", value)
		}
	}
	addr := "--addr=" + nodes[0].resp
	must(t, os.WriteFile(filepath.Join(tree, "file"), []byte("text"), 0o600))
	ask("import", addr, tree)
	ask("verify", addr, tree)
	must(t, nodes[0].client(t).Set(t.Context(), "brief", "value", time.Hour).Err())
	surveyCommands(t, nodes[0], found)
	if p.accepts(t, "command\tbackup") {
		ask("backup", addr, filepath.Join(home, "network"))
		ask("restore", filepath.Join(home, "network"), filepath.Join(home, "from-network"), "--id", "n1")
	}
	if p.accepts(t, "command\tinspect") {
		file := filepath.Join(home, "keys.csv")
		ask("inspect", filepath.Join(home, "network"))
		ask("restore", addr, filepath.Join(home, "network"), "--key", "brief")
		ask("get", addr, "brief")
		ask("list", addr, "--values")
		ask("export", addr, file, "--prefix", "file")
		ask("import", addr, file)
		ask("verify", addr, file)
	}
	if p.accepts(t, "command\tcluster finalize") {
		ask("cluster finalize", addr)
	}
	for deadline := time.Now().Add(waitTimeout / 4); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		for _, n := range nodes { // a leader and a follower differ
			surveyNode(t, n, found, want)
		}
		ask("cluster status", addr)
		ask("cluster members", addr)
		if want != nil && !slices.ContainsFunc(want.without(found), fromRunningNodes.MatchString) {
			break
		}
	}
	eventually(t, func() error { // the other nodes may still be catching up
		_, _, err := p.try(t, "cluster", "transfer", addr)
		return err
	})
	ask("cluster transfer", addr)
	for _, n := range nodes {
		n.stop(t, syscall.SIGTERM)
	}
	dir, backup := nodes[0].dir, filepath.Join(home, "backup")
	for _, title := range []string{"cask stats", "cask verify", "cask digest", "cask dump", "cask dump --live"} {
		ask(title, dir)
	}
	ask("cask backup", dir, backup)
	ask("cask restore", backup, filepath.Join(home, "restored"))
	ask("recover --backup", backup, filepath.Join(home, "recovered"))
	ask("cask salvage", backup, filepath.Join(home, "salvaged"))
	ask("recover", dir)
	ask("recover --yes", dir)
	if p.accepts(t, "command\tcask mark-restored") {
		ask("cask mark-restored", nodes[1].dir)
	}
}

var fromRunningNodes = regexp.MustCompile(`^(route|metric|info|json\tcluster (status|members))\b`)

// addFields adds the path and the type of everything in a JSON value.
func addFields(found offers, title, path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for name, inner := range v {
			addFields(found, title, path+"."+name, inner)
		}
	case []any:
		found.add("json", title, path, "list")
		for _, inner := range v {
			addFields(found, title, path+"[]", inner)
		}
	case float64:
		found.add("json", title, path, "number")
	case string, bool:
		found.add("json", title, path, fmt.Sprintf("%T", v))
	}
}

var subcommandInHelp = regexp.MustCompile(`^[A-Z][A-Z-]+\b`)

// surveyCommands adds the commands of the Redis port, and the names in CONFIG GET.
func surveyCommands(t *testing.T, n *node, found offers) {
	c, ctx := n.client(t), t.Context()
	names, err := c.CommandList(ctx, nil).Result()
	must(t, err)
	for _, name := range names {
		found.add("resp", strings.ToUpper(name))
	}
	// The first release names subcommands only in their HELP.
	for _, name := range []string{"CLIENT", "COMMAND", "CONFIG", "RAFTCASK"} {
		lines, _ := c.Do(ctx, name, "HELP").StringSlice()
		for _, line := range lines {
			if sub := subcommandInHelp.FindString(line); sub != "" && sub != name {
				found.add("resp", name+"|"+sub)
			}
		}
	}
	settings, err := c.ConfigGet(ctx, "*").Result()
	must(t, err)
	for name := range settings {
		found.add("config", name)
	}
}

var (
	fieldInInfo = regexp.MustCompile(`(?m)^(\w+):`)
	// eventInInfo matches the fields that come and go with what has happened.
	eventInInfo  = regexp.MustCompile(`^(cmdstat_|errorstat_|latency_percentiles_|slave\d)`)
	routeInIndex = regexp.MustCompile(`(?m)^(?:GET |route\t)(/\S*)`)
)

// surveyNode adds a node's fields of INFO, its routes and its metrics.
func surveyNode(t *testing.T, n *node, found, want offers) {
	info, err := n.client(t).Info(t.Context(), "everything").Result()
	must(t, err)
	for _, match := range fieldInInfo.FindAllStringSubmatch(info, -1) {
		if !eventInInfo.MatchString(match[1]) {
			found.add("info", match[1])
		}
	}
	routes := want.without(nil)
	if want == nil {
		index, _ := get(t, n, "/")
		routes = []string{"GET /", index}
	}
	for _, match := range routeInIndex.FindAllStringSubmatch(strings.Join(routes, "\n"), -1) {
		if _, ok := get(t, n, match[1]); ok {
			found.add("route", match[1])
		}
	}
	page, _ := get(t, n, "/metrics")
	addMetrics(found, page)
}

func get(t *testing.T, n *node, path string) (body string, ok bool) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.http+path, nil)
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	return string(text), response.StatusCode == http.StatusOK
}

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (\w+) (\w+)`)
	metricSeries = regexp.MustCompile(`(?m)^(\w+)\{(.*)\}`)
	metricLabel  = regexp.MustCompile(`(\w+)="([^"]*)"`)
	// steadyMetric matches the project's own metrics, and those of raft that every write causes.
	// Libraries create their other metrics at the first event, so only their prefixes are compared.
	steadyMetric = regexp.MustCompile(`^(raftcask_|raft_(commitTime|apply|replication_appendEntries_rpc)($|_))`)
)

// addMetrics adds names, types, labels and the bounds of buckets.
func addMetrics(found offers, page string) {
	for _, match := range metricType.FindAllStringSubmatch(page, -1) {
		if steadyMetric.MatchString(match[1]) {
			found.add("metric", match[1], match[2])
		} else {
			prefix, _, _ := strings.Cut(match[1], "_")
			found.add("metric", prefix+"_*")
		}
	}
	for _, series := range metricSeries.FindAllStringSubmatch(page, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(series[2], -1) {
			switch {
			case !steadyMetric.MatchString(series[1]):
			case label[1] == "le":
				found.add("metric", series[1], "le="+label[2])
			default:
				found.add("metric", series[1], "label", label[1])
			}
		}
	}
}
