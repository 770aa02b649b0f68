package main

import (
	"archive/tar"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// image is the result of a Containerfile. pack follows the few instructions that ours has, so that
// a release needs neither a daemon nor an emulator. It refuses any other instruction.
type image struct {
	config object
	layer  archive
}

func buildImage(containerfile, context string) (*image, error) {
	im := &image{config: object{}}
	for line := range strings.Lines(containerfile) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' || line == "FROM scratch" {
			continue
		}
		if err := im.follow(line, context); err != nil {
			return nil, fmt.Errorf("%s: %w", line, err)
		}
	}
	return im, nil
}

var configFields = map[string]string{
	"USER": "User", "STOPSIGNAL": "StopSignal", "ENV": "Env", "ENTRYPOINT": "Entrypoint", "CMD": "Cmd",
	"VOLUME": "Volumes", "EXPOSE": "ExposedPorts", "HEALTHCHECK": "Healthcheck",
}

func (im *image) follow(line, context string) (err error) {
	verb, rest, _ := strings.Cut(line, " ")
	words, field := strings.Fields(rest), configFields[verb]
	if len(words) == 0 || im.config[field] != nil {
		return errors.ErrUnsupported
	}
	switch verb {
	case "COPY":
		return im.copyFrom(context, words)
	case "USER", "STOPSIGNAL":
		im.config[field] = rest
	case "ENV":
		im.config[field] = words
	case "ENTRYPOINT", "CMD":
		im.config[field], err = commandLine(rest)
	case "HEALTHCHECK":
		im.config[field], err = healthCheck(rest)
	case "VOLUME", "EXPOSE":
		set := object{}
		for _, word := range words {
			if !strings.Contains(word, "/") {
				word += "/tcp"
			}
			set[word] = object{}
		}
		im.config[field] = set
	default:
		return errors.ErrUnsupported
	}
	return err
}

// copyFrom copies files into the root directory. With --chown, it copies the empty directory data.
func (im *image) copyFrom(context string, words []string) error {
	dir := tar.Header{Typeflag: tar.TypeDir, Mode: 0o755}
	if n, _ := fmt.Sscanf(strings.Join(words, " "), "--chown=%d:%d data /%s", &dir.Uid, &dir.Gid, &dir.Name); n == 3 {
		im.layer = append(im.layer, entry{header: dir})
		return nil
	}
	if words[len(words)-1] != "/" {
		return errors.ErrUnsupported
	}
	for _, pattern := range words[:len(words)-1] {
		names, err := filepath.Glob(filepath.Join(context, pattern))
		if len(names) == 0 {
			return cmp.Or(err, os.ErrNotExist)
		}
		for _, name := range names {
			info, statErr := os.Stat(name)
			contents, err := os.ReadFile(name)
			if err = errors.Join(statErr, err); err != nil {
				return err
			}
			im.layer = append(im.layer, entry{tar.Header{Name: info.Name(), Mode: int64(info.Mode().Perm())}, contents})
		}
	}
	return nil
}

func commandLine(text string) (words []string, err error) {
	err = json.Unmarshal([]byte(text), &words)
	return words, err
}

func healthCheck(text string) (object, error) {
	options, command, _ := strings.Cut(text, "CMD ")
	words, err := commandLine(command)
	if err != nil {
		return nil, err
	}
	check := object{"Test": append([]string{"CMD"}, words...)}
	for option := range strings.FieldsSeq(options) {
		name, value, _ := strings.Cut(option, "=")
		field := map[string]string{"--interval": "Interval", "--timeout": "Timeout", "--start-period": "StartPeriod"}[name]
		if check[field], err = time.ParseDuration(value); err != nil || field == "" {
			return nil, cmp.Or(err, errors.ErrUnsupported)
		}
	}
	return check, nil
}
