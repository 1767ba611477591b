package servers

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This file runs a real S3 server, SeaweedFS, on loopback.

// These are the server's only bucket, and its credentials. A client that has them in its environment
// never asks a metadata service for others.
const (
	Bucket    = "backups"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// BucketEnv returns the environment variables for a client.
func BucketEnv() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey}
}

// StartBucket runs a server until the test ends, and returns its address. It skips the test if SeaweedFS is
// not installed.
func StartBucket(t testing.TB) (addr string) {
	t.Helper()
	testenv.NeedPrograms(t, "weed")
	dir, addr := t.TempDir(), testenv.FreeAddr(t)
	config := filepath.Join(dir, "s3.json")
	identities := `{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin","Read","Write","List"]}]}`
	testenv.Must(t, os.WriteFile(config, fmt.Appendf(nil, identities, AccessKey, SecretKey), 0o600))
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=20",
		"-volume.minFreeSpace=0", "-s3", "-s3.config=" + config, "-s3.port=" + portOf(addr), "-s3.port.iceberg=0",
		"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
	}
	for flag := range strings.FieldsSeq("master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc") {
		args = append(args, "-"+flag+"="+portOf(testenv.FreeAddr(t)))
	}
	cmd := exec.Command("weed", args...)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir}
	child.StartFor(t, cmd)

	transport, err := minio.DefaultTransport(false)
	testenv.Must(t, err)
	defer transport.CloseIdleConnections()
	client, err := minio.New(addr, &minio.Options{Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Transport: transport, MaxRetries: 1})
	testenv.Must(t, err)
	testenv.EventuallySucceeds(t, 2*time.Minute, func() error {
		_ = client.MakeBucket(t.Context(), Bucket, minio.MakeBucketOptions{}) // An earlier attempt may have made it.
		_, err := client.PutObject(t.Context(), Bucket, "probe", bytes.NewReader(make([]byte, 1<<16)), 1<<16, minio.PutObjectOptions{})
		return err
	})
	return addr
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
