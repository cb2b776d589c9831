# Three sites, Prometheus and Grafana on one machine. See docs/how-to/containers.md.
#
#   ./init.sh
#   docker compose up --detach
#   docker compose exec fra antiphon init
#
# The API and the dashboards have no TLS here, so their ports are published only on the loopback address.
name: antiphon

x-node: &node
  image: ${ANTIPHON_IMAGE:-antiphon:0.4.0}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 15s
  ulimits:
    nofile: 65536
  secrets: [bootstrap]

x-environment: &environment
  ANTIPHON_CLUSTER_ADDRESS: http://127.0.0.1:7400
  ANTIPHON_CLUSTER_BOOTSTRAP_FILE: /run/secrets/bootstrap
  ANTIPHON_CLUSTER_JOIN: fra:7401,sha:7401,iad:7401
  ANTIPHON_CLUSTER_PROFILE: lan
  ANTIPHON_TLS_API: proxy
  # A proxy on this machine reaches the published ports through Docker's bridge.
  ANTIPHON_PROXY_TRUSTED: 172.16.0.0/12

services:
  fra:
    <<: *node
    environment:
      <<: *environment
      ANTIPHON_SITE_NAME: fra
      ANTIPHON_LISTEN_ADVERTISE_API: 127.0.0.1:7400
      ANTIPHON_LISTEN_ADVERTISE_PEER: fra:7401
    ports: ["127.0.0.1:7400:7400"]
    volumes: ["fra:/var/lib/antiphon", "backups:/var/backups/antiphon"]

  sha:
    <<: *node
    environment:
      <<: *environment
      ANTIPHON_SITE_NAME: sha
      ANTIPHON_LISTEN_ADVERTISE_API: 127.0.0.1:7410
      ANTIPHON_LISTEN_ADVERTISE_PEER: sha:7401
    ports: ["127.0.0.1:7410:7400"]
    volumes: ["sha:/var/lib/antiphon", "backups:/var/backups/antiphon"]

  iad:
    <<: *node
    environment:
      <<: *environment
      ANTIPHON_SITE_NAME: iad
      ANTIPHON_LISTEN_ADVERTISE_API: 127.0.0.1:7420
      ANTIPHON_LISTEN_ADVERTISE_PEER: iad:7401
    ports: ["127.0.0.1:7420:7400"]
    volumes: ["iad:/var/lib/antiphon", "backups:/var/backups/antiphon"]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus

  grafana:
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/antiphon.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/antiphon.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/antiphon.yml:ro
      - ../dashboards:/etc/grafana/dashboards:ro

  # The model for semantic search, which starts only with `--profile embeddings`.
  # See docs/how-to/semantic-search.md#add-semantic-search.
  embeddings:
    profiles: [embeddings]
    image: ghcr.io/ggml-org/llama.cpp:server-b9282
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # A text must fit into one batch.
    command: >-
      ${EMBEDDINGS_MODEL:---model /models/minilm.gguf}
      --embeddings --host 0.0.0.0 --port 8080 --parallel 4 --ctx-size 8192 --batch-size 2048 --ubatch-size 2048
    environment:
      HF_ENDPOINT: ${HF_ENDPOINT:-https://huggingface.co}
      LLAMA_CACHE: /models
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["${EMBEDDINGS_FOLDER:-models}:/models"]

  # Phone calls, which start only with `--profile voice`. Both containers use the network of a Linux
  # host, because audio takes thousands of UDP ports. With this machine's address in VOICE_ADDRESS:
  #
  #   antiphon voice config fra --dir secrets/asterisk --ari-url http://$VOICE_ADDRESS:8088 \
  #       --address $VOICE_ADDRESS --node 172.16.0.0/12 --trunk sip.example.com
  #   antiphon settings set voice ice_urls=turn:$VOICE_ADDRESS:3478 turn_secret@=secrets/turn
  #   docker compose --profile voice up --detach
  #
  # Unlike the ports above, these are open to the network. Let only the nodes reach port 8088.
  asterisk:
    profiles: [voice]
    build: voice
    restart: unless-stopped
    network_mode: host
    security_opt: ["no-new-privileges:true"]
    ulimits:
      nofile: 65536
    volumes: ["./secrets/asterisk:/config:ro", "recordings:/var/spool/asterisk"]

  coturn:
    profiles: [voice]
    image: coturn/coturn:4.6.3
    restart: unless-stopped
    network_mode: host
    read_only: true
    tmpfs: [/tmp]
    secrets: [turn]
    environment:
      VOICE_ADDRESS: ${VOICE_ADDRESS:-}
    # The secret goes into a file, because every user of the host can read a command line.
    entrypoint:
      - sh
      - -ec
      - |
        cat /etc/turnserver.conf >/tmp/turnserver.conf
        echo "static-auth-secret=$$(cat /run/secrets/turn)" >>/tmp/turnserver.conf
        exec turnserver -c /tmp/turnserver.conf \
          --relay-ip="$${VOICE_ADDRESS:?is not set}" --allowed-peer-ip="$$VOICE_ADDRESS"
    volumes: ["./voice/turnserver.conf:/etc/turnserver.conf:ro"]

secrets:
  bootstrap:
    file: secrets/bootstrap.toml
  turn:
    file: secrets/turn

volumes:
  fra:
  sha:
  iad:
  backups:
  prometheus:
  models:
  recordings:
