package rig

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// The credentials of the S3 server.
const (
	S3AccessKey = "access-key-of-the-rig"
	S3SecretKey = "secret-key-of-the-rig"
)

const s3Version = "v1.8.0"

// S3Program returns the path of versitygw. The build takes two minutes of processor time, so the
// user's cache directory keeps it.
var S3Program = sync.OnceValues(func() (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "raftcask", "versitygw-"+s3Version)
	program := filepath.Join(dir, "versitygw")
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	install := exec.Command("go", "install", "github.com/versity/versitygw/cmd/versitygw@"+s3Version)
	install.Env = append(os.Environ(), "GOBIN="+dir, "CGO_ENABLED=0")
	if out, err := install.CombinedOutput(); err != nil {
		return "", fmt.Errorf("install versitygw: %w\n%s", err, out)
	}
	return program, nil
})

// StartS3 starts a real S3 server, and waits until it listens. Each directory in dir is a bucket,
// and each file in that an object. The log goes to dir.log.
func StartS3(ctx context.Context, addr, dir string) (*Process, error) {
	program, err := S3Program()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, "--port", addr, "--access", S3AccessKey, "--secret", S3SecretKey, "--quiet", "--keep-alive", "posix", dir)
	cmd.Env = []string{}
	server, err := StartLogged(cmd, dir+".log")
	if err != nil {
		return nil, err
	}
	if err := server.awaitListener(ctx, addr); err != nil {
		_ = server.Kill() // it may have ended
		return nil, err
	}
	return server, nil
}

// S3Env returns the whole environment of a process that uses the S3 server at a URL. It has no
// setting of the machine, and the server is its proxy for every address but loopback. So the
// process can reach no other host, even if it ignores the endpoint.
func S3Env(url, home string) []string {
	return []string{
		"HOME=" + home, "TMPDIR=" + os.TempDir(), "HTTP_PROXY=" + url, "HTTPS_PROXY=" + url,
		"AWS_ENDPOINT_URL=" + url, "AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=" + S3AccessKey, "AWS_SECRET_ACCESS_KEY=" + S3SecretKey,
	}
}
