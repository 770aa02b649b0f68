package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	jobBytes = 16 << 10
	// worker counts the jobs that arrive whole, and all runs.
	worker = `require "sidekiq"
class ColdJob
  include Sidekiq::Worker
  def perform(id, payload)
    whole = payload == format("%08d", id) * (payload.size / 8)
    Sidekiq.redis { |r| r.multi { |m| m.setbit("done", id, whole ? 1 : 0); m.incr("runs") } }
  end
end
Sidekiq.logger.level = Logger::WARN
`
)

// measureSidekiq lets Sidekiq work off four times the memory of a node, and kills the leader
// halfway. The nodes run in containers, whose limit includes the page cache.
func measureSidekiq(ctx context.Context, o options, v volume, page io.Writer) error {
	image := fmt.Sprint("raftcask-bench-cold-", os.Getpid())
	create := exec.Command("docker", "import", "-", image)
	create.Stdin = bytes.NewReader(make([]byte, 1024)) // an empty archive
	if _, err := outputOf(create); err != nil {
		return err
	}
	name := func(id string) string { return image + "-" + id }
	inContainer := func(id string) []string {
		memory := fmt.Sprint(o.memoryMiB, "m")
		return []string{
			"docker", "run", "--name", name(id), "--network", "host", "--memory", memory, "--memory-swap", memory,
			"-v", o.Bin + ":/raftcask:ro", "-v", v.dir + ":" + v.dir, image,
		}
	}
	defer func() {
		_, _ = output("docker", "rm", "--force", name("n1"), name("n2"), name("n3")) // some may not exist
		_, _ = output("docker", "rmi", image)
	}()
	c, err := testbed.Start(ctx, testbed.Options{Bin: "/raftcask", Dir: filepath.Join(v.dir, "sidekiq"), Port: o.port, Wrapper: inContainer})
	if err != nil {
		return err
	}
	defer c.Close()
	jobs := 4 * o.memoryMiB * (1 << 20 / jobBytes)
	if _, err := send(ctx, []string{c.Leader.RespAddr}, 32, jobs, timeout, enqueue); err != nil {
		return err
	}
	if err := c.AwaitReady(ctx); err != nil {
		return err
	}
	addr, reads, began := c.Followers()[0].RespAddr, v.reads(), time.Now()
	err = workOff(ctx, o, addr, jobs, func() error {
		_, err := output("docker", "kill", name(c.Leader.ID))
		return err
	})
	if err != nil {
		return err
	}
	took := time.Since(began).Seconds()
	runs, err := ask(addr, "INCRBY", "runs", "0")
	fmt.Fprintf(page, "\n## Sidekiq\n\nEach node has %d MiB of memory, and the backlog has %d MiB on the slow volume. The leader was killed halfway.\n"+
		"All %d jobs arrived whole, in %d runs and %.0f s (%.0f a second), with %.0f reads from the device.\n",
		o.memoryMiB, 4*o.memoryMiB, jobs, runs, took, float64(jobs)/took, v.reads()-reads)
	return err
}

func enqueue(id int) [][]string {
	payload := strings.Repeat(fmt.Sprintf("%08d", id), jobBytes/8)
	return [][]string{{"LPUSH", "queue:default", fmt.Sprintf(`{"class":"ColdJob","queue":"default","retry":true,"jid":"%024x","args":[%d,"%s"]}`, id, id, payload)}}
}

// workOff runs Sidekiq until all jobs are done. It fails if a minute passes without another one.
func workOff(ctx context.Context, o options, addr string, jobs int, halfway func() error) error {
	source := filepath.Join(o.Dir, "worker.rb")
	if err := os.WriteFile(source, []byte(worker), 0o644); err != nil {
		return err
	}
	cmd := exec.Command("sidekiq", "--require", source, "--concurrency", "25")
	cmd.Env = append(os.Environ(), "REDIS_URL=redis://"+addr)
	sidekiq, err := rig.StartLogged(cmd, source+".log")
	if err != nil {
		return err
	}
	for done := 0; done < jobs && err == nil; {
		before := done
		err = sidekiq.Await(ctx, time.Minute, func() (err error) {
			time.Sleep(200 * time.Millisecond)
			done, err = ask(addr, "BITCOUNT", "done")
			if err == nil && done == before {
				return fmt.Errorf("only %d of %d jobs are done", done, jobs)
			}
			return err
		})
		if err == nil && before < jobs/2 && done >= jobs/2 {
			err = halfway()
		}
	}
	return errors.Join(err, sidekiq.Kill())
}
