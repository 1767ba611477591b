// Package bucket reads and writes the files of one folder in S3-compatible storage.
package bucket

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	defaultEndpoint = "https://s3.amazonaws.com"
	// attempts is how often the library tries a request. Callers that can wait retry by themselves.
	attempts = 3
	// callTimeout bounds a request that transfers little.
	callTimeout = 20 * time.Second
)

// styles has the values of URL.Style.
var styles = map[string]minio.BucketLookupType{"": minio.BucketLookupAuto, "host": minio.BucketLookupDNS, "path": minio.BucketLookupPath}

// Folder is a folder of a bucket.
type Folder struct {
	URL       URL
	client    *minio.Core
	transport *http.Transport
	role      *role
	outage    outage
}

// Open returns a Folder. It makes no request.
func Open(u URL) (*Folder, error) { return open(u, stallTimeout) }

func open(u URL, stall time.Duration) (*Folder, error) {
	endpoint, err := u.server()
	if err != nil {
		return nil, fmt.Errorf("AWS_ENDPOINT_URL: %w", err)
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	failWhenStalled(transport, stall)
	// These are in the order of the AWS tools. The first that has credentials is used.
	last := &role{IAM: credentials.IAM{Client: &http.Client{Transport: transport, Timeout: 5 * time.Second}}}
	sources := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, last}
	style := u.Style
	if style == "" && strings.HasSuffix(endpoint.Hostname(), ".myqcloud.com") {
		style = "host" // Tencent COS refuses the other style, which the library does not know.
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewChainCredentials(sources), Secure: secure, Transport: transport, BucketLookup: styles[style],
		Region: cmp.Or(u.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")), MaxRetries: attempts,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", u, err)
	}
	// The library turns Amazon's host names into dual-stack ones, which bypass private endpoints.
	client.SetS3EnableDualstack(endpoint.String() == defaultEndpoint || strings.Contains(endpoint.Host, ".dualstack."))
	return &Folder{URL: u, client: client, transport: transport, role: last, outage: outage{limit: stall}}, nil
}

// Close closes the idle connections.
func (f *Folder) Close() { f.transport.CloseIdleConnections() }

// List returns the names of the folder's objects. An upload that is incomplete is not among them.
func (f *Folder) List(ctx context.Context) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	prefix := strings.TrimPrefix(f.URL.Key+"/", "/")
	for object := range f.client.ListObjectsIter(ctx, f.URL.Bucket, minio.ListObjectsOptions{Prefix: prefix}) {
		if object.Err != nil {
			return nil, f.explain(object.Err)
		}
		if name := strings.TrimPrefix(object.Key, prefix); name != "" && !strings.HasSuffix(name, "/") {
			names = append(names, name)
		}
	}
	f.outage.end()
	return names, ctx.Err() // The library ends the list without an error when the context ends.
}

// Put stores an object. The server checks its checksum, and shows it only when it is complete. A large
// one is sent in parts, and only a part that fails is repeated.
func (f *Folder) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	_, err := f.client.Client.PutObject(ctx, f.URL.Bucket, f.URL.Join(name).Key, r, size, minio.PutObjectOptions{SendContentMd5: true})
	return f.explain(err)
}

// Remove deletes an object.
func (f *Folder) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return f.explain(f.client.RemoveObject(ctx, f.URL.Bucket, f.URL.Join(name).Key, minio.RemoveObjectOptions{}))
}
