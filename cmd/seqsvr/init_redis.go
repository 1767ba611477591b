package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/config"
)

// chooseRedisDatabases sets the nodes' redis_databases. Added nodes copy it from the files of the other nodes,
// where the operator may have changed it: with another mapping, they would count a Redis key in another space.
func (p *initPlan) chooseRedisDatabases() error {
	if p.newCluster() {
		spaces, _ := terms.ParseSpaces(p.spaces) // check has validated them
		p.redisDatabases = strings.Fields(rediskey.ForChat(spaces).String())
		return nil
	}
	var names []string
	for _, kind := range []nodeKind{combinedNode, allocNode} {
		found, _ := fs.Glob(os.DirFS(p.out), "*/"+kind.configFile()) // Glob fails only for a malformed pattern.
		names = append(names, found...)
	}
	var firstPath, first string
	for _, name := range names {
		path := filepath.Join(p.out, name)
		dbs, err := config.ReadRedisDatabases(path)
		if err != nil {
			return err
		}
		if firstPath == "" {
			firstPath, first = path, dbs.String()
			p.redisDatabases = strings.Fields(first)
		} else if dbs.String() != first {
			return fmt.Errorf("%s and %s differ in redis_databases, so nothing was written: give both the setting with which the cluster runs", firstPath, path)
		}
	}
	return nil
}
