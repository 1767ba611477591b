package bucket

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

func TestADenialSaysWhyTheRoleGaveNoCredentials(t *testing.T) {
	server, roles := servers.StartMemoryBucket(t), httptest.NewServer(http.NotFoundHandler())
	defer roles.Close()
	server.Put("b", nil)
	server.Refuse("GET", "b", "AccessDenied")
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", missing)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", missing)
	for _, key := range []string{"key", ""} {
		t.Setenv("AWS_ACCESS_KEY_ID", key)
		t.Setenv("AWS_SECRET_ACCESS_KEY", key)
		f := openFor(t, server.URL, time.Minute)
		f.role.Endpoint = roles.URL
		if _, err := readAll(f.Get(t.Context(), "b")); !IsDenied(err) || strings.Contains(fmt.Sprint(err), missing) != (key == "") {
			t.Errorf("with the key %q: %v", key, err)
		}
	}
}

func TestDisabledMetadataServiceIsNotAsked(t *testing.T) {
	roles := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("it was asked") }))
	defer roles.Close()
	for _, name := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	r := &role{}
	r.Endpoint, r.Client = roles.URL, roles.Client()
	if _, err := r.RetrieveWithCredContext(nil); !errors.Is(err, errMetadataDisabled) {
		t.Error(err)
	}
}
