package redismove

// This file copies and compares the libraries of functions, which belong to no database.

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// libraries returns the code of a server's libraries by their names.
func (s server) libraries(ctx context.Context, options ...any) (map[string]string, error) {
	answer, err := s.one(ctx, append(command{"FUNCTION", "LIST", "WITHCODE"}, options...)...)
	if err != nil && isProblem(err) && lacksCommand(err) { // before Redis 7.0
		return nil, nil
	}
	codes := map[string]string{}
	for _, library := range list(answer) {
		codes[text(fields(library)["library_name"])] = text(fields(library)["library_code"])
	}
	return codes, err
}

// libraries asks all servers of the source. In a Redis Cluster, each shard has its own copy.
func (j serverReader) libraries(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	for _, n := range j.source.nodes {
		codes, err := briefly(n.options).libraries(ctx)
		switch {
		case isProblem(err) && n.first[refusedInfo] == "" && n.first.number("number_of_libraries") == 0:
		case isProblem(err):
			j.problems.Add(1)
			j.shown.Say("left out: the libraries of functions, if there are any: %v", n.wrap(err))
		case err != nil:
			return nil, err
		}
		for name, code := range codes {
			if other, known := all[name]; known && other != code {
				j.problems.Add(1)
				j.shown.Say("library %q: the shards have different code", name)
			}
			all[name] = code
		}
	}
	return all, nil
}

// eachLibrary passes the libraries of the source to work, and names those that have a problem.
func (j *job) eachLibrary(ctx context.Context, work func(ctx context.Context, to server, name, code string) error) error {
	codes, err := j.reader.libraries(ctx)
	if err != nil || len(codes) == 0 {
		return err
	}
	return j.inTarget(0, func(p *pair) error {
		for _, name := range slices.Sorted(maps.Keys(codes)) {
			switch err := work(ctx, p.to, name, codes[name]); {
			case isProblem(err):
				j.problems.Add(1)
				j.shown.Say("library %q: %v", name, err)
			case err != nil:
				return fmt.Errorf("library %q: %w", name, err)
			}
		}
		return nil
	})
}

// importLibrary loads a library. It overwrites other code only if replace is set. With a prefix it
// never does: the cluster then takes several servers, and libraries have no prefix.
func (j *job) importLibrary(ctx context.Context, to server, name, code string, replace bool) error {
	err := repeated(ctx, func() error {
		if replace && j.target.Prefix == "" {
			_, err := to.one(ctx, "FUNCTION", "LOAD", "REPLACE", code)
			return err
		}
		ours, err := to.libraries(ctx, "LIBRARYNAME", name)
		switch other, found := ours[name]; {
		case err != nil, found && other == code:
			return err
		case found && j.target.Prefix != "":
			return problem("left out: the cluster has other code under this name; FUNCTION DELETE makes room for it")
		case found:
			return problem("left out: the target has other code under this name; --replace overwrites it")
		}
		_, err = to.one(ctx, "FUNCTION", "LOAD", code)
		return err
	})
	if err == nil {
		j.shown.Say("%s the library %q", j.sum.did, name)
	}
	return err
}

func (v *verifier) compareLibrary(ctx context.Context, to server, name, code string) error {
	ours, err := to.libraries(ctx, "LIBRARYNAME", name)
	switch got, found := ours[name]; {
	case err != nil:
		return err
	case !found:
		v.missing.Add(1)
		return problem("missing")
	case got != code:
		v.different.Add(1)
		return problem("different: the code")
	}
	return nil
}
