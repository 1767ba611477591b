package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// ErrArchived is the error for an object that cannot be read until it is retrieved from an archive tier.
var ErrArchived = errors.New("it is in an archive tier, from which it must be retrieved first")

// IsDenied reports whether the server has refused a request for lack of a right.
func IsDenied(err error) bool {
	var reply minio.ErrorResponse
	return errors.As(err, &reply) && reply.StatusCode == http.StatusForbidden
}

// role gets credentials for a web identity token, a container or an instance. It keeps its last error,
// because the library discards that and continues without credentials.
type role struct {
	credentials.IAM
	failure atomic.Pointer[error]
}

// RetrieveWithCredContext implements credentials.Provider.
func (r *role) RetrieveWithCredContext(c *credentials.CredContext) (credentials.Value, error) {
	value, err := credentials.Value{}, errMetadataDisabled
	if !onlyDisabledMetadataIsLeft() {
		value, err = r.IAM.RetrieveWithCredContext(c)
	}
	r.failure.Store(&err)
	return value, err
}

var errMetadataDisabled = errors.New("AWS_EC2_METADATA_DISABLED is set")

// onlyDisabledMetadataIsLeft reports whether the library would ask the instance's metadata service although
// the environment forbids that. It ignores the variable itself.
func onlyDisabledMetadataIsLeft() bool {
	otherSources := os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") + os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") + os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	return otherSources == "" && strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true")
}

// explain turns the library's error into one that names the cause or the remedy.
func (f *Folder) explain(err error) error {
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchKey:
		return fs.ErrNotExist
	case "InvalidObjectState":
		return ErrArchived
	case "PathStyleDomainForbidden":
		return fmt.Errorf("%w: add the parameter style=host to the URL", err)
	}
	if failure := f.role.failure.Load(); IsDenied(err) && failure != nil && *failure != nil {
		return fmt.Errorf("%w: AWS_ACCESS_KEY_ID is not set, and no role gave credentials (%s)", err, (*failure).Error())
	}
	return err
}
