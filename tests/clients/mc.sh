# MinIO's client with default settings, on a file that it uploads (from 16 MiB) and copies (from 64 MiB) in parts.
set -euxo pipefail

export MC_UPDATE=off MC_CONFIG_DIR=$PWD/mc-config
mc alias set store "$ENDPOINT" "$AWS_ACCESS_KEY_ID" "$AWS_SECRET_ACCESS_KEY"
mkdir tree
head -c 65M /dev/urandom > tree/large
head -c 17M /dev/urandom > medium
echo small > tree/small

mc mb store/media
mc mirror --preserve tree store/media/tree
mc mv store/media/tree/large store/media/moved
mc cat store/media/moved | cmp - tree/large
[ "$(mc find store/media/tree)" = store/media/tree/small ]

mc cp --attr camera=old --tags place=sea medium store/media/described
mc --json stat store/media/described | jq -e '.metadata["X-Amz-Meta-Camera"] == "old" and (.etag | endswith("-2"))'
mc --json tag list store/media/described | jq -e '.tagset == {place: "sea"}'

# mc states this condition when it creates the upload, and not when it completes it.
mc put --if-not-exists medium store/media/new
mc cat store/media/new | cmp - medium
# Its exit code does not reliably show the refusal, so the object is checked instead.
mc put --if-not-exists medium store/media/tree/small || true
mc cat store/media/tree/small | cmp - tree/small

mc rb --force store/media
buckets=$(mc ls store)
[[ $buckets != *media* ]]
