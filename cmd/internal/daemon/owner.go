package daemon

import (
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/files"
)

// KeepOwner makes a server that was started as root leave its files to the owner of its data directory.
func KeepOwner(data string, log *zap.Logger) {
	if uid, ok := files.KeepOwnerOf(data); ok {
		log.Warn("running as root: new files get the owner of the data directory", zap.String("data", data), zap.Int("uid", uid))
	}
}
