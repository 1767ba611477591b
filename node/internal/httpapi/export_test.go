package httpapi

// OpenAPI is the embedded OpenAPI document.
var OpenAPI = openAPI

// Routes are the operations, as in "GET /v1/status".
func Routes() (all []string) {
	for _, r := range (&API{}).routes() {
		all = append(all, r.method+" "+r.path)
	}
	return all
}

// ConsoleFiles returns the URL paths of the console's assets.
func ConsoleFiles() (paths []string) {
	entries, _ := consoleFiles.ReadDir("console")
	for _, e := range entries {
		if e.Name() != "index.html" {
			paths = append(paths, "/console/"+e.Name())
		}
	}
	return paths
}

// Patterns returns all net/http patterns that the API registers.
func Patterns() []string { return New(Config{}).patterns }
