package config

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// ReadRedisDatabases returns the setting redis_databases of a configuration file, and ignores the other settings.
func ReadRedisDatabases(file string) (dbs rediskey.Databases, err error) {
	text, err := files.ReadSettings(file)
	if err != nil {
		return nil, err
	}
	var settings struct {
		Value yaml.Node `yaml:"redis_databases"`
	}
	if err := yaml.Unmarshal(text, &settings); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if settings.Value.IsZero() {
		return nil, nil
	}
	entries, err := scalars(&settings.Value)
	if err == nil {
		dbs, err = rediskey.ParseDatabases(splitList(strings.Join(entries, ",")))
	}
	if err != nil {
		return nil, fmt.Errorf("%s:%d: redis_databases: %w", file, settings.Value.Line, err)
	}
	return dbs, nil
}
