package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const scheme = "s3://"

// IsURL reports whether a name refers to a bucket, and not to a local file.
func IsURL(name string) bool { return strings.HasPrefix(name, scheme) }

// URL names an object or a folder: s3://BUCKET/KEY?endpoint=URL&region=NAME&style=host. The parameters
// are optional.
type URL struct {
	Bucket, Key string
	// Endpoint is nil for the default.
	Endpoint *url.URL
	Region   string
	// Style says where a request names the bucket. It is a key of styles.
	Style string
}

// Parse parses a URL. Its errors never repeat the text, which may contain a secret by mistake.
func Parse(text string) (URL, error) {
	u, err := url.Parse(text)
	if err != nil || !IsURL(text) || u.Fragment != "" {
		return URL{}, errors.New("want a URL like s3://BUCKET/FOLDER")
	}
	if u.User != nil {
		return URL{}, errors.New("the URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if err := s3utils.CheckValidBucketName(u.Host); err != nil {
		return URL{}, fmt.Errorf("%w: want s3://BUCKET/FOLDER, and name another server with ?endpoint=https://HOST:PORT", err)
	}
	if u.Port() != "" || strings.Contains(u.Path, "&endpoint=") {
		return URL{}, errors.New("want the server after a question mark: s3://BUCKET/FOLDER?endpoint=https://HOST:PORT")
	}
	parsed := URL{Bucket: u.Host, Key: strings.Trim(path.Clean("/"+u.Path), "/")}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return URL{}, errors.New("the URL's parameters are malformed")
	}
	for name := range query {
		switch name {
		case "region":
			parsed.Region = query.Get(name)
		case "style":
			parsed.Style = query.Get(name)
			if _, known := styles[parsed.Style]; !known {
				return URL{}, errors.New("want style=host, for the bucket in the host name, or style=path")
			}
		case "endpoint":
			if parsed.Endpoint, err = parseEndpoint(query.Get(name)); err != nil {
				return URL{}, err
			}
		default:
			return URL{}, fmt.Errorf("the URL has the unknown parameter %q: want endpoint, region or style", name)
		}
	}
	return parsed, nil
}

func parseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.Path != "" || u.RawQuery != "" {
		return nil, errors.New("want an endpoint like https://HOST:PORT")
	}
	return u, nil
}

// String returns a text that Parse accepts.
func (u URL) String() string {
	var parameters []string
	if u.Endpoint != nil {
		parameters = append(parameters, "endpoint="+u.Endpoint.String())
	}
	if u.Region != "" {
		parameters = append(parameters, "region="+url.QueryEscape(u.Region))
	}
	if u.Style != "" {
		parameters = append(parameters, "style="+u.Style)
	}
	return strings.TrimSuffix(u.Plain()+"?"+strings.Join(parameters, "&"), "?")
}

// Plain is like String, without the parameters.
func (u URL) Plain() string {
	return scheme + u.Bucket + (&url.URL{Path: strings.TrimSuffix("/"+u.Key, "/")}).EscapedPath()
}

// Canonical returns one spelling for all URLs of the same object or folder. It names the server, because a
// replica on another one has the same bucket and keys.
func (u URL) Canonical() string {
	endpoint, _ := u.server() // Open reports an invalid one.
	return URL{Bucket: u.Bucket, Key: u.Key, Endpoint: endpoint}.String()
}

// server returns the endpoint, which the environment supplies if the URL has none.
func (u URL) server() (*url.URL, error) {
	if u.Endpoint != nil {
		return u.Endpoint, nil
	}
	return parseEndpoint(cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), defaultEndpoint))
}

// Join returns the URL of an object in this folder.
func (u URL) Join(name string) URL {
	u.Key = path.Join(u.Key, name)
	return u
}

// Split returns an object's folder and name.
func (u URL) Split() (folder URL, name string) {
	dir, name := path.Split(u.Key)
	u.Key = strings.TrimSuffix(dir, "/")
	return u, name
}
