//! Visibility of changes between two mounts, and between a mount and the other APIs.

use crate::site::{CACHE_LIFETIME, MountFixture};

#[tokio::test]
async fn a_mount_agrees_with_s3_webdav_and_the_http_api() {
    let Some(site) = MountFixture::start(&["curl"]).await else { return };
    let _mount = site.mount("a", &[]).await;
    let (key, s3_url) = (site.key("write").await.join(":"), site.cluster.s3_url(0));
    site.shell(&format!(
        r#"s3() {{ curl -fsS -u '{key}' --aws-sigv4 aws:amz:us-east-1:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' {s3_url}/team/"$@"; }}
        dav() {{ curl -fsS -u '{key}' $RINGMASTER_URL/dav/team/"$@"; }}
        http() {{ curl -fsS --oauth2-bearer $RINGMASTER_TOKEN $RINGMASTER_URL/"$@"; }}
        same() {{ s3 f | cmp - f; dav f | cmp - f; http 'read?path=/team/f' | cmp - f; cmp a/f f; }}
        head -c 300000 /dev/urandom >f; cp f a/f; same
        for file in f a/f; do echo patch | dd of=$file bs=1000 seek=7 conv=notrunc; echo tail >>$file; done; same

        echo by S3 >f; s3 f -T f; same
        echo by WebDAV >f; dav f -T f; same
        echo by the HTTP API >f; http 'update?path=/team/f' -T f; same

        ls -l a; for name in s3 dav http; do test ! -e a/$name; done
        s3 s3 -T f; dav dav -T f; http 'write?path=/team/http' -T f; dav f -X DELETE
        sleep 1
        for name in s3 dav http; do cmp f a/$name; done
        test ! -e a/f; test "$(echo a/*)" = 'a/dav a/http a/s3'"#
    ));
}

#[tokio::test]
async fn an_open_sees_the_last_close_of_another_mount() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.check("Path('b/f').read_text()", "ENOENT");
    for text in ["first", "equal", "much longer", "short", ""] {
        program.run(&format!("Path('a/f').write_text('{text}')"));
        program.check("Path('b/f').read_text()", text);
    }
    program.run("Path('a/new').write_text('replaced'); os.rename('a/new', 'a/f')");
    program.check("Path('b/f').read_text()", "replaced");
    program.run("os.stat('b/f'); os.chmod('a/f', 0o640); os.utime('a/f', ns=(1, 1234567890123456789))");
    tokio::time::sleep(CACHE_LIFETIME).await;
    program.check("oct(os.stat('b/f').st_mode), os.stat('b/f').st_mtime_ns", "('0o100640', 1234567890123456789)");
}

#[tokio::test]
async fn exclusive_creation_has_one_winner() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let wins = site.shell(
        "set -o noclobber
        race() { for n in {1..20}; do if mkdir $1/d$n; then echo d$n; fi; if true >$1/f$n; then echo f$n; fi; done; }
        race a >a.won & race b >b.won; wait $!
        sort a.won b.won | wc -l; sort -u a.won b.won | wc -l",
    );
    assert_eq!(wins, "40\n40");
}

#[tokio::test]
async fn appends_from_two_mounts_are_all_kept() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.run("a, b = [os.open(f'{m}/log', O_CREAT | O_WRONLY | O_APPEND) for m in 'ab']");
    program.run("for _ in range(5): os.write(a, b'a,'); os.write(b, b'bb,'); os.fsync(a); os.fsync(b)");
    program.run("os.close(a); os.close(b)");
    for mount in ["a", "b"] {
        program.check(&format!("Path('{mount}/log').read_text()"), &"a,bb,".repeat(5));
    }
    site.shell(
        "append() { for n in {1..30}; do echo $1$n >>$1/lines; done; }
        append a & append b; wait $!
        for m in a b; do grep $m a/lines | diff - <(seq -f $m%g 30); done; cmp a/lines b/lines",
    );
}

#[tokio::test]
async fn two_writers_of_one_page_keep_each_others_bytes() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.run("Path('a/f').write_text('........'); a, b = [os.open(f'{m}/f', O_RDWR) for m in 'ab']");
    program.run("os.read(a, 8); os.read(b, 8); os.pwrite(a, b'aaa', 1); os.pwrite(b, b'bbb', 3)");
    program.run("os.close(a); os.close(b)");
    assert_eq!(site.stored("f").await, ".aabbb..");
    assert_eq!(site.shell("cat a/f b/f"), ".aabbb...aabbb..");
}

#[tokio::test]
async fn a_replaced_or_deleted_file_is_stale_and_the_unsaved_data_is_kept() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let [a, _b] = site.two_mounts().await;
    let program = site.program();
    for (name, change) in [
        ("deleted", "rm b/deleted"),
        ("renamed", "printf theirs >b/new; mv b/new b/renamed"),
        (
            "uploaded",
            r#"printf theirs | curl -fsS -T - --oauth2-bearer $RINGMASTER_TOKEN "$RINGMASTER_URL/update?path=/team/uploaded""#,
        ),
    ] {
        program.run(&format!("Path('a/{name}').write_text('old'); f = os.open('a/{name}', O_WRONLY)"));
        program.run(&format!("os.write(f, b'unsaved-{name}')"));
        site.shell(change);
        assert_eq!(program.eval("os.close(f)"), "ESTALE", "{name}");
        site.shell(&format!("timeout 60 sh -c 'until grep -rq unsaved-{name} a.cache; do sleep 0.1; done'"));
    }
    assert!(a.log().contains("a.cache"), "the log says where the data is");
    assert_eq!(site.shell("test ! -e b/deleted; cat a/renamed a/uploaded"), "theirstheirs");
}

#[tokio::test]
async fn deleting_the_current_version_through_s3_brings_back_the_previous_one() {
    let Some(site) = MountFixture::start(&["curl"]).await else { return };
    let _mount = site.mount("a", &[]).await;
    let key = site.post("/keys", serde_json::json!({"name": "s3", "permission": "write", "manage": true})).await;
    let (key, s3_url) = (["access_key", "secret_key"].map(|half| key[half].as_str().unwrap()), site.cluster.s3_url(0));
    let key = key.join(":");
    let contents = site.shell(&format!(
        r#"s3() {{ curl -fsS -u '{key}' --aws-sigv4 aws:amz:us-east-1:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' {s3_url}/team"$@"; }}
        newest() {{ s3 /f -I | tr -d '\r' | sed -n 's/^x-amz-version-id: //p'; }}
        echo '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>' >on; s3 '?versioning=' -T on
        echo first >f; s3 /f -T f; echo second >f; s3 /f -T f; cat a/f
        s3 "/f?versionId=$(newest)" -X DELETE; cat a/f
        echo patched >>a/f; cat a/f
        s3 "/f?versionId=$(newest)" -X DELETE; cat a/f"#
    ));
    assert_eq!(contents, "second\nfirst\nfirst\npatched\nfirst");
}

#[tokio::test]
async fn concurrent_opens_all_see_the_last_close_of_another_mount() {
    let Some(site) = MountFixture::start(&[]).await else { return };
    let _mounts = site.two_mounts().await;
    let program = site.program();
    program.run(
        "from concurrent.futures import ThreadPoolExecutor; size = 32 << 20; Path('b/f').write_bytes(bytes(size))",
    );
    program.check(
        "def last(_): f = os.open('a/f', O_RDONLY); byte = os.pread(f, 1, size - 1); os.close(f); return byte[0]",
        "ok",
    );
    for round in 1..=5 {
        program.run("Path('a/f').read_bytes(); f = os.open('b/f', O_WRONLY)");
        program.run(&format!("os.pwrite(f, bytes([{round}]), size - 1); os.close(f)"));
        program.check("set(ThreadPoolExecutor(8).map(last, range(8)))", &format!("{{{round}}}"));
    }
}
