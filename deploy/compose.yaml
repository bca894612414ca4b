# Three nodes on one machine: docker compose -f deploy/compose.yaml up --build
# The nodes listen on 127.0.0.1:7777, :7778 and :7779. Use this for tests only: if the machine fails, all nodes fail.
# They serve without TLS and passwords (CORACLE_TRUSTED_NETWORK), so publish their ports to no other address.
name: coracle

x-node: &node
  image: localhost/coracle:0.12.0
  command:
    - serve
    - --cluster-config-path=/etc/coracle/cluster.json
    - --cluster-secret-file=/run/coracle/secret
    - --data-dir=/var/lib/coracle/data
    - --host-whitelist=localhost,127.0.0.1,node-1,node-2,node-3 # keeps web pages from reaching the nodes through DNS rebinding
  depends_on:
    secret:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Generates the cluster secret at the first start, for the nodes' user. Coracle's own image has no shell.
  secret:
    image: debian:12-slim
    working_dir: /run/coracle
    command:
      - sh
      - -ec
      - test -s secret || { umask 077; rm -f new; head -c 32 /dev/urandom | base64 >new; chown 10001:10001 new; mv new secret; }
    network_mode: none
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN]
    volumes:
      - secret:/run/coracle
  node-1:
    <<: *node
    build: # once, for all nodes
      context: ..
      dockerfile: deploy/Dockerfile
    environment:
      NODE_ID: node-1
      CORACLE_TRUSTED_NETWORK: "true"
    ports: ["127.0.0.1:7777:7777"]
    volumes:
      - ./cluster.json:/etc/coracle/cluster.json:ro
      - secret:/run/coracle:ro
      - data-1:/var/lib/coracle
  node-2:
    <<: *node
    environment:
      NODE_ID: node-2
      CORACLE_TRUSTED_NETWORK: "true"
    ports: ["127.0.0.1:7778:7777"]
    volumes:
      - ./cluster.json:/etc/coracle/cluster.json:ro
      - secret:/run/coracle:ro
      - data-2:/var/lib/coracle
  node-3:
    <<: *node
    environment:
      NODE_ID: node-3
      CORACLE_TRUSTED_NETWORK: "true"
    ports: ["127.0.0.1:7779:7777"]
    volumes:
      - ./cluster.json:/etc/coracle/cluster.json:ro
      - secret:/run/coracle:ro
      - data-3:/var/lib/coracle

volumes:
  secret:
  data-1:
  data-2:
  data-3:
