# Three nodes on one machine: docker compose -f deploy/compose.yaml up --build
# The nodes listen on 127.0.0.1:7777, :7778 and :7779. Use this for tests only: if the machine fails, all nodes fail.
name: coracle

x-node: &node
  image: coracle:0.5.0
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  command:
    - serve
    - --cluster-config-path=/etc/coracle/cluster.json
    - --cluster-secret-file=/run/coracle/secret
    - --data-dir=/var/lib/coracle/data
  depends_on:
    secret:
      condition: service_completed_successfully
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Generates the cluster secret at the first start. It runs in the image, so that the file belongs to the nodes' user.
  secret:
    <<: *node
    entrypoint: [sh, -c]
    command: ["umask 077; test -s secret || head -c 32 /dev/urandom | base64 >secret"]
    depends_on: {}
    restart: "no"
    volumes:
      - secret:/var/lib/coracle
  node-1:
    <<: *node
    environment:
      NODE_ID: node-1
    ports: ["127.0.0.1:7777:7777"]
    volumes:
      - ./cluster.json:/etc/coracle/cluster.json:ro
      - secret:/run/coracle:ro
      - data-1:/var/lib/coracle
  node-2:
    <<: *node
    environment:
      NODE_ID: node-2
    ports: ["127.0.0.1:7778:7777"]
    volumes:
      - ./cluster.json:/etc/coracle/cluster.json:ro
      - secret:/run/coracle:ro
      - data-2:/var/lib/coracle
  node-3:
    <<: *node
    environment:
      NODE_ID: node-3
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
