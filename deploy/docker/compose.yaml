# Three nodes on one machine, for development: no TLS, no login, and ports on loopback only.
#
#   export SEQSVR_IMAGE=seqsvr:1.2.3
#   for node in n1 n2 n3; do docker compose run --rm $node create; done   # only for a new cluster
#   docker compose up --wait
#
# No service runs "create", because each "up" would repeat it, also after the volumes were lost.
name: seqsvr

x-node: &node
  image: ${SEQSVR_IMAGE:?name the image, such as seqsvr:1.2.3}
  restart: unless-stopped
  stop_grace_period: 10m
  shm_size: 1gb
  read_only: true
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]

x-settings: &settings
  SEQ_PEERS: n1=n1,n2=n2,n3=n3
  SEQ_DATA: /var/lib/seqsvr/data
  SEQ_INSECURE: "true"
  # chat is for conversations, and uid for inboxes. This applies only to empty volumes.
  SEQ_SPACES: uid:uid,conv:name:exact,chat:name:exact
  SEQ_REDIS_DATABASES: 0=uid+conv

services:
  n1:
    <<: *node
    environment: {<<: *settings, SEQ_NODE: n1}
    volumes: ["n1:/var/lib/seqsvr"]
    ports: ["127.0.0.1:7100:7100", "127.0.0.1:7180:7180", "127.0.0.1:7379:7379"]
  n2:
    <<: *node
    environment: {<<: *settings, SEQ_NODE: n2}
    volumes: ["n2:/var/lib/seqsvr"]
  n3:
    <<: *node
    environment: {<<: *settings, SEQ_NODE: n3}
    volumes: ["n3:/var/lib/seqsvr"]

volumes:
  n1:
  n2:
  n3:
