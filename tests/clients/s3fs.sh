# s3fs with default settings, on a file above its 25 MiB multipart threshold. Needs root and a mount namespace.
#
# s3fs renames a file, and changes its mode, owner or date, by copying it on the server in parts.
set -euxo pipefail
[ "${1:-}" = --in-namespace ] || exec unshare --mount bash "$0" --in-namespace

curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
    --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --request PUT "$ENDPOINT/s3fs"
(umask 077 && echo "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" > s3fs.password)
mkdir -p mounted tree/folder
mount_bucket() { s3fs s3fs mounted -o "url=$ENDPOINT,use_path_request_style,passwd_file=$PWD/s3fs.password"; }
trap 'umount --lazy mounted' EXIT

head -c 30M /dev/urandom > tree/folder/large
echo small > tree/small
ln -s small tree/link
chmod 640 tree/folder/large
touch -d @1000000000 tree/folder/large

mount_bucket
cp tree/folder/large mounted/first
mv mounted/first mounted/second
chmod 600 mounted/second
chown 12:34 mounted/second
touch -d @1100000000 mounted/second
rsync -a tree mounted/

# A new mount has no cache, so it shows what the server has stored.
umount mounted
mount_bucket
[ ! -e mounted/first ]
[ "$(stat -c '%a %u:%g %Y' mounted/second)" = '600 12:34 1100000000' ]
[ "$(stat -c '%a %Y' mounted/tree/folder/large)" = '640 1000000000' ]
cmp tree/folder/large mounted/second
diff -r --no-dereference tree mounted/tree
rm -r mounted/second mounted/tree
remaining=$(ls -A mounted)
[ -z "$remaining" ]
