.PHONY: build install dev test test-short test-all test-sdks race check lint fmt generate tools ci ci-full release clean help

build: ## Build all programs into bin/
	go build -o bin/ ./cmd/...

install: ## Install all programs with go install
	go install ./cmd/...

dev: ## Run a development cluster
	go run ./cmd/seqsvr dev --chat

test: ## Run the quick and the slow tests
	SEQ_SLOW=1 go test -timeout 20m ./...

test-short: ## Run only the quick tests
	go test ./...

test-all: ## Run the long tests too
	SEQ_ALL=1 go test -timeout 20m ./...

test-sdks: ## Check and test the SDKs for Java, Node.js and Python
	sdks/check
	sdks/conformance/run

race: ## Run the quick tests with the race detector
	go test -race -short ./...

# The same build settings as in CI, so that both use one build cache.
check lint: export CGO_ENABLED = 0
check lint: export GOFLAGS := $(shell go env GOFLAGS) -trimpath

check: lint ## Run all linters and type checkers, and check generated files and the API (after make tools)
	scripts/check-api
	sdks/check lint

lint: ## Like check, without the API and the SDKs
	scripts/lint

fmt: ## Format the Go code
	go fmt ./...

generate: ## Regenerate the RPC code and the reference pages
	scripts/generate
	go run ./scripts/gen-docs

tools: ## Install the programs that CI needs
	.ci/install

ci: ## Run the gate that every change must pass
	.ci/run

ci-full: ## Run the nightly checks, or some of them: make ci-full PART=race
	.ci/full $(PART)

release: ## Build the release artifacts: make release VERSION=1.2.3
	scripts/release "$$VERSION"

clean: ## Remove bin/ and dist/
	rm -rf bin dist

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "%-11s %s\n", $$1, $$2}' Makefile
