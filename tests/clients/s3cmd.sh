# s3cmd with default settings, including its default region.
set -euxo pipefail

host=${ENDPOINT#http://}
s3() {
    s3cmd --no-ssl --host="$host" --host-bucket="$host" --access_key="$AWS_ACCESS_KEY_ID" \
        --secret_key="$AWS_SECRET_ACCESS_KEY" "$@"
}

s3 mb s3://s3cmd
# More than the 15 MiB from which s3cmd uploads in parts.
head -c 16000000 /dev/urandom > large
s3 put large s3://s3cmd/dir/large
s3 cp s3://s3cmd/dir/large s3://s3cmd/copy
s3 get s3://s3cmd/copy back
cmp large back

# s3cmd copies in parts from 1 GiB. Only that threshold is lowered, to keep the file small.
printf '[default]\nmultipart_copy_chunk_size_mb = 5\n' > small-parts.cfg
s3 --config=small-parts.cfg cp s3://s3cmd/copy s3://s3cmd/in-parts
s3 --config=small-parts.cfg mv s3://s3cmd/in-parts s3://s3cmd/moved
s3 --config=small-parts.cfg modify --add-header=x-amz-meta-camera:old s3://s3cmd/moved
# `modify` sends back the headers of a HEAD response, which include x-amz-expiration under this rule.
AWS_ACCESS_KEY_ID=$MANAGE_ACCESS_KEY AWS_SECRET_ACCESS_KEY=$MANAGE_SECRET_KEY s3 expire --expiry-days=30 s3://s3cmd
s3 modify --add-header=x-amz-meta-place:sea s3://s3cmd/moved
described=$(s3 info s3://s3cmd/moved)
[[ $described == *"x-amz-meta-camera: old"* && $described == *"x-amz-meta-place: sea"* ]]
s3 get s3://s3cmd/moved - | cmp - large

id=$(aws --endpoint-url "$ENDPOINT" --region us-east-1 --output text --query UploadId \
    s3api create-multipart-upload --bucket s3cmd --key unfinished)
[[ $(s3 multipart s3://s3cmd) == *"s3://s3cmd/unfinished"*"$id"* ]]
s3 abortmp s3://s3cmd/unfinished "$id"
listed=$(s3 multipart s3://s3cmd)
[[ $listed != *"$id"* ]]

s3 rb --recursive --force s3://s3cmd
buckets=$(s3 ls)
[[ $buckets != *s3://s3cmd* ]]
