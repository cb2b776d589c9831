# Runs SeaweedFS as an S3 service. Source this file after setting `port`, and call the functions in a temporary
# directory. It uses the ports from `port + 50` to `port + 63`. The access key is `test`, and its secret `testsecret`.
#
# Uses `weed` from the PATH, or else installs it from conda-forge with micromamba.

s3_url=http://127.0.0.1:$((port + 53)) filer_url=http://127.0.0.1:$((port + 52))

s3() { curl --silent --fail --aws-sigv4 aws:amz:us-east-1:s3 --user test:testsecret "$@"; }

# Starts the service and sets `weed` to its process ID. The caller kills it.
start_seaweedfs() {
    if ! command -v weed >/dev/null; then
        micromamba create --yes --quiet --prefix "$PWD/seaweedfs" --channel conda-forge seaweedfs
        PATH=$PWD/seaweedfs/bin:$PATH
    fi
    cat >s3.json <<'JSON'
{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "test", "secretKey": "testsecret"}]}]}
JSON
    mkdir volumes
    weed server -dir=volumes -ip=127.0.0.1 -ip.bind=127.0.0.1 \
        -master.port=$((port + 50)) -master.port.grpc=$((port + 60)) \
        -volume.port=$((port + 51)) -volume.port.grpc=$((port + 61)) \
        -filer.port=$((port + 52)) -filer.port.grpc=$((port + 62)) \
        -s3 -s3.port=$((port + 53)) -s3.port.grpc=$((port + 63)) -s3.port.iceberg=0 -s3.config=s3.json \
        -master.volumeSizeLimitMB=64 -volume.max=50 >weed.log 2>&1 &
    weed=$!
}

# Usage: create_bucket NAME
# Waits up to a minute for the service to start.
create_bucket() {
    s3 --retry 60 --retry-delay 1 --retry-all-errors --request PUT "$s3_url/$1" >/dev/null
}
