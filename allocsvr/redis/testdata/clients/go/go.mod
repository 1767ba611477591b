module clients

go 1.27.0

require (
	github.com/gomodule/redigo v1.9.3
	github.com/redis/rueidis v1.0.80
)

require golang.org/x/sys v0.51.0 // indirect
