version: "2"

run:
  timeout: 10m
  tests: true
  build-tags: [lint] # leaves out the SQLite driver

linters:
  default: standard
  enable:
    - copyloopvar
    - depguard
    - errorlint
    - forbidigo
    - intrange
    - misspell
    - nilerr
    - nolintlint
    - unconvert
    - usestdlibvars
    - wastedassign
  settings:
    # The three rings: pure <- tiers <- edges. See docs/develop/architecture.md.
    depguard:
      rules:
        pure:
          list-mode: lax
          files:
            - "**/internal/terms/*.go"
            - "**/internal/lease/*.go"
            - "**/internal/access/*.go"
            - "**/internal/notify/*.go"
            - "**/internal/pack/*.go"
            - "**/sets/*.go"
            - "**/router/*.go"
            - "**/storesvr/state/**/*.go"
            - "**/storesvr/placement/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/cloudwego/kitex, desc: a pure package knows no RPC }
            - { pkg: github.com/hashicorp/raft, desc: a pure package knows no consensus library }
            - { pkg: go.etcd.io/bbolt, desc: a pure package knows no disk }
            - { pkg: net$, desc: a pure package does no network I/O }
            - { pkg: github.com/seqsvr/seqsvr/storesvr$, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/client, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/internal/wire/rpc, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/node, desc: arrows point inward }
        tiers:
          list-mode: lax
          files:
            - "**/storesvr/*.go"
            - "**/storesvr/**/*.go"
            - "**/allocsvr/*.go"
            - "**/allocsvr/**/*.go"
            - "!**/cmd/**/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/cloudwego/kitex, desc: tiers get connections through interfaces of their own }
            - { pkg: github.com/seqsvr/seqsvr/internal/wire/rpc, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/node, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/chaos, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/client, desc: arrows point inward }
        # Every tier may import internal, so internal imports none of them.
        internal:
          list-mode: lax
          files:
            - "**/internal/**/*.go"
            - "!**/cmd/**/*.go"
            - "!**/node/internal/**/*.go"
            - "!**/chaos/internal/**/*.go"
            - "!**/client/**/*.go"
            - "!**/internal/testkit/**/*.go"
            - "!$test"
          allow:
            - github.com/seqsvr/seqsvr/internal
            - github.com/seqsvr/seqsvr/proto
            - github.com/seqsvr/seqsvr/router
            - github.com/seqsvr/seqsvr/sets
          deny:
            - { pkg: github.com/seqsvr/seqsvr, desc: internal imports no tier }
        # storesvr → admin → moves → leader → raftnode → disk → state, and leader → placement.
        admin:
          list-mode: lax
          files:
            - "**/storesvr/admin/*.go"
            - "**/storesvr/backup/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/storesvr$, desc: arrows point inward }
            - { pkg: github.com/hashicorp/raft, desc: only raftnode calls it }
        moves:
          list-mode: lax
          files:
            - "**/storesvr/moves/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/storesvr$, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/admin, desc: arrows point inward }
            - { pkg: github.com/hashicorp/raft, desc: only raftnode calls it }
        leader:
          list-mode: lax
          files:
            - "**/storesvr/leader/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/storesvr$, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/admin, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/moves, desc: arrows point inward }
            - { pkg: github.com/hashicorp/raft, desc: only raftnode calls it }
        raftnode:
          list-mode: lax
          files:
            - "**/storesvr/raftnode/**/*.go"
            - "**/storesvr/disk/**/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/storesvr$, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/admin, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/moves, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/leader, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/placement, desc: arrows point inward }
        allocsvr:
          list-mode: lax
          files:
            - "**/allocsvr/*.go"
            - "**/allocsvr/**/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/storesvr$, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/disk, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/placement, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/raftnode, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/leader, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/moves, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/seqsvr/seqsvr/storesvr/admin, desc: of the durable tier only storesvr/state is shared }
            - { pkg: github.com/hashicorp/raft, desc: the serving tier knows no consensus library }
        allocsvr-arena:
          list-mode: lax
          files:
            - "**/allocsvr/arena/**/*.go"
            - "!$test"
          allow:
            - github.com/seqsvr/seqsvr/allocsvr/arena/region
          deny:
            - { pkg: github.com/seqsvr/seqsvr/allocsvr, desc: the arena is at the bottom }
        allocsvr-links:
          list-mode: lax
          files:
            - "**/allocsvr/requestid/*.go"
            - "**/allocsvr/storelink/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/allocsvr$, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/issue, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/evict, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/sections, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/redis, desc: arrows point down }
        allocsvr-sections:
          list-mode: lax
          files:
            - "**/allocsvr/sections/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/allocsvr$, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/issue, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/evict, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/redis, desc: arrows point down }
        allocsvr-issue:
          list-mode: lax
          files:
            - "**/allocsvr/issue/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/allocsvr$, desc: it asks for room by an interface }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/evict, desc: it asks for room by an interface }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/redis, desc: it asks for room by an interface }
        allocsvr-evict:
          list-mode: lax
          files:
            - "**/allocsvr/evict/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/allocsvr$, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/issue, desc: arrows point down }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr/redis, desc: arrows point down }
        # What users carry into their programs; client/binary_size_test.go weighs it.
        light:
          list-mode: strict
          files:
            - "**/client/*.go"
            - "**/client/clienttest/*.go"
            - "**/internal/testkit/fake/*.go"
            - "**/internal/wire/frames/*.go"
            - "**/internal/pack/*.go"
            - "**/internal/status/*.go"
            - "**/internal/terms/*.go"
            - "**/router/*.go"
            - "**/sets/*.go"
            - "!$test"
          allow:
            - $gostd
            - github.com/cloudwego/prutal
            - github.com/seqsvr/seqsvr
        client:
          list-mode: lax
          files:
            - "**/client/*.go"
            - "**/client/clienttest/*.go"
            - "**/internal/testkit/fake/*.go"
            - "**/internal/wire/frames/*.go"
            - "!$test"
          deny:
            - { pkg: github.com/seqsvr/seqsvr/internal/wire/rpc, desc: the SDK speaks lean frames and needs no RPC library }
            - { pkg: github.com/seqsvr/seqsvr/proto/gen/descriptors, desc: gRPC's reflection is for servers }
            - { pkg: github.com/seqsvr/seqsvr/storesvr, desc: the SDK knows the protocol only }
            - { pkg: github.com/seqsvr/seqsvr/allocsvr, desc: the SDK knows the protocol only }
            - { pkg: github.com/seqsvr/seqsvr/node, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/chaos, desc: arrows point inward }
            - { pkg: github.com/seqsvr/seqsvr/ids, desc: ids count through the SDK, and it knows nothing of them }
        ids:
          list-mode: lax
          files:
            - "**/ids/*.go"
            - "!$test"
          deny:
            - { pkg: github.com, desc: ids count through an interface of their own }
    errorlint:
      errorf: false
    forbidigo:
      forbid:
        - pattern: ^time\.Sleep$
          msg: wait on a context, a channel or a timer, so that it can be cancelled and simulated
    staticcheck:
      checks: [all, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -QF1001, -QF1008]
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    generated: strict
    paths:
      - proto/gen
    presets:
      - std-error-handling
    rules:
      - path: (_test\.go$|^chaos/sim/)
        linters: [forbidigo]
        text: time\.Sleep
      - path: _test\.go$
        linters: [errcheck, errorlint]

formatters:
  enable:
    - gofmt
  exclusions:
    generated: strict
    paths:
      - proto/gen

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
