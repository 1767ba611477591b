// Package bucket reads and writes the files of one folder in S3-compatible storage.
package bucket

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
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
	// slowestUpload is the rate, in bytes per second, below which an upload counts as stalled.
	slowestUpload = 100 << 10
)

// Folder is a folder of a bucket.
type Folder struct {
	URL       URL
	client    *minio.Core
	transport *http.Transport
}

// Open returns a Folder. It makes no request.
func Open(u URL) (*Folder, error) {
	endpoint := u.Endpoint
	if endpoint == nil {
		var err error
		if endpoint, err = parseEndpoint(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), defaultEndpoint)); err != nil {
			return nil, fmt.Errorf("AWS_ENDPOINT_URL: %w", err)
		}
	}
	secure := endpoint.Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	client, err := minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.NewChainCredentials(credentialSources(transport)), Secure: secure, Transport: transport,
		Region: cmp.Or(u.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")), MaxRetries: attempts,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", u, err)
	}
	return &Folder{URL: u, client: client, transport: transport}, nil
}

// credentialSources lists the sources in the order of the AWS tools. The first that has credentials is
// used. The last covers web identity tokens, containers and instance roles.
func credentialSources(transport http.RoundTripper) []credentials.Provider {
	role := &credentials.IAM{Client: &http.Client{Transport: transport, Timeout: 5 * time.Second}}
	return []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, role}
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
			return nil, object.Err
		}
		if name := strings.TrimPrefix(object.Key, prefix); name != "" && !strings.HasSuffix(name, "/") {
			names = append(names, name)
		}
	}
	return names, ctx.Err() // The library ends the list without an error when the context ends.
}

// Get opens an object. If there is none, the error wraps fs.ErrNotExist.
func (f *Folder) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, _, _, err := f.client.GetObject(ctx, f.URL.Bucket, f.URL.Join(name).Key, minio.GetObjectOptions{})
	if err != nil && minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil, fs.ErrNotExist
	}
	return r, err
}

// Put stores an object. The server checks its checksum, and shows it only when it is complete.
func (f *Folder) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+time.Duration(size/slowestUpload)*time.Second)
	defer cancel()
	_, err := f.client.Client.PutObject(ctx, f.URL.Bucket, f.URL.Join(name).Key, r, size, minio.PutObjectOptions{SendContentMd5: true})
	return err
}

// Remove deletes an object.
func (f *Folder) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return f.client.RemoveObject(ctx, f.URL.Bucket, f.URL.Join(name).Key, minio.RemoveObjectOptions{})
}
