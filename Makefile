.PHONY: build install dev test test-short test-all test-sdks race lint fmt generate tools ci release clean help

build: ## Build all programs into bin/
	go build -o bin/ ./cmd/...

install: ## Install all programs with go install
	go install ./cmd/...

dev: ## Run a development cluster
	go run ./cmd/seqsvr dev --chat

test: ## Run the tests
	go test ./...

test-short: ## Run only the quick tests
	go test -short ./...

test-all: ## Run the long tests too
	SEQ_ALL=1 go test -timeout 20m ./...

test-sdks: ## Check and test the SDKs for Java, Node.js and Python
	sdks/check
	sdks/conformance/run

race: ## Run the quick tests with the race detector
	go test -race -short ./...

lint: ## Run the linters (after make tools)
	scripts/lint

fmt: ## Format the Go code
	go fmt ./...

generate: ## Regenerate the RPC code and the reference pages
	scripts/generate
	go run ./scripts/gen-docs

tools: ## Install the programs that CI needs
	.ci/install

ci: ## Run everything that CI runs
	.ci/run

release: ## Build the release artifacts: make release VERSION=1.2.3
	scripts/release "$$VERSION"

clean: ## Remove bin/ and dist/
	rm -rf bin dist

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "%-11s %s\n", $$1, $$2}' Makefile
