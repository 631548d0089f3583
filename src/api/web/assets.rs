//! The web page's assets, embedded in the binary.

use ringmaster_platform::hashing::sha256;
use std::fmt::Write as _;
use std::sync::LazyLock;

/// One file of the page.
pub(super) struct WebAsset {
    /// The folder and the file name.
    path: (&'static str, &'static str),
    pub(super) content_type: &'static str,
    pub(super) bytes: &'static [u8],
    /// The value of the `ETag` header, with its quotes.
    pub(super) etag: String,
}

macro_rules! page {
    ($($folder:ident: $($name:literal)*;)*) => {
        /// Every asset except `index.html`. A test compares this list with the folder.
        const FILES: &[(&str, &str, &[u8])] = &[$($(
            (stringify!($folder), $name, include_bytes!(concat!("page/", stringify!($folder), "/", $name))),
        )*)*];
    };
}

page! {
    account: "AccountPage.js" "AskFirst.js" "Buckets.js" "Identity.js" "Keys.js" "Locks.js" "Returned.js" "Settings.js" "SignIn.js" "Usage.js";
    app: "App.js" "Passage.js" "Standby.js" "Top.js" "main.js" "ring.svg";
    base: "format.js" "poll.js" "preact.js" "route.js" "store.js" "task.js" "words.js";
    calls: "call.js" "issuer.js" "nodes.js" "problems.js" "session.js" "storedLogin.js" "tickets.js" "vigil.js";
    cluster: "ClusterPage.js" "Events.js" "Nodes.js" "Repairs.js" "RingView.js" "SafeMode.js" "Servers.js" "hosts.js" "verdict.js" "watch.js";
    editor: "Editor.js" "dialogs.js" "encoding.js" "open.js" "storage.js";
    files: "BucketSettings.js" "CompareDialog.js" "Details.js" "DropZone.js" "DryRun.js" "Exposure.js" "FilesPage.js" "Keeping.js" "LinkList.js" "LinkMaker.js" "MoveDialog.js" "NewFolderDialog.js" "Preview.js" "Properties.js" "Row.js" "Search.js" "Section.js" "ShareDialog.js" "SharedByMe.js" "SharedPage.js" "Table.js" "Thumbnail.js" "Tools.js" "Trail.js" "TrashPage.js" "Versions.js" "Viewer.js" "Waiting.js" "actions.js" "buckets.js" "drag.js" "feed.js" "given.js" "listing.js" "shared.js" "text.js" "visibleRows.js";
    link: "preview.js" "upload.js";
    markdown: "Markdown.js" "parse.js" "targets.js" "tree.js" "worker.js";
    parts: "Confirm.js" "Dialog.js" "Form.js" "Icon.js" "Menu.js" "Notes.js" "RingMark.js";
    people: "Audit.js" "ClusterBuckets.js" "GroupDialog.js" "Groups.js" "Invites.js" "Policy.js" "QuotaDialog.js" "RemoveDialog.js" "Secret.js" "Users.js";
    reference: "Call.js" "ReferencePage.js" "Try.js" "shapes.js";
    style: "base.css" "cluster.css" "details.css" "files.css" "link.css" "people.css" "reference.css" "shell.css" "text.css";
    uploads: "Tray.js" "begun.js" "names.js" "pick.js" "queue.js" "send.js" "slices.js" "whole.js";
    vendor: "diff.js" "marked.js" "preact.js";
    words: "browse.de.js" "browse.en.js" "buckets.de.js" "buckets.en.js" "de.js" "edit.de.js" "edit.en.js" "en.js" "links.de.js" "links.en.js";
}

static ASSETS: LazyLock<Vec<WebAsset>> = LazyLock::new(|| {
    let asset = |&(folder, name, bytes): &(&'static str, &'static str, &'static [u8])| WebAsset {
        path: (folder, name),
        content_type: content_type(name),
        bytes,
        etag: format!("\"{}\"", hex::encode(&sha256(bytes).0[..12])),
    };
    FILES.iter().map(asset).collect()
});

/// The page, with the members' origins, the base URL of links, and the identity provider's login URL and host. All are
/// parsed URLs, so nothing needs escaping.
pub(super) fn page(members: &str, public_url: &str, oidc_login: Option<(String, String)>) -> String {
    let (begin, issuer) = oidc_login.unwrap_or_default();
    PAGE.replace("<!-- members -->", members)
        .replace("<!-- public url -->", public_url)
        .replace("<!-- begin -->", &begin)
        .replace("<!-- issuer -->", &issuer)
}

/// The HTML page, with a link to every script and style sheet, so that the browser fetches them in parallel.
static PAGE: LazyLock<String> = LazyLock::new(|| {
    let mut parts = String::new();
    for (folder, name, _) in FILES {
        let link = match content_type(name) {
            SCRIPT => "modulepreload",
            STYLE => "stylesheet",
            _ => continue,
        };
        // Writing to a `String` cannot fail.
        let _ = writeln!(parts, "  <link rel=\"{link}\" href=\"/web/{folder}/{name}\">");
    }
    include_str!("page/index.html").replace("  <!-- parts -->\n", &parts)
});

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, extension)| extension) {
        Some("js") => SCRIPT,
        Some("css") => STYLE,
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}

pub(super) fn find(folder: &str, name: &str) -> Option<&'static WebAsset> {
    ASSETS.iter().find(|asset| asset.path == (folder, name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    /// A longer file should be split.
    const MAX_LINES: usize = 300;

    #[test]
    fn all_assets_are_embedded_and_short() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("web/page");
        let names = |folder: &Path| -> BTreeSet<String> {
            let entries = fs::read_dir(folder).expect("the folder is there").map(|entry| entry.expect("an entry"));
            entries.map(|entry| entry.file_name().into_string().expect("a plain name")).collect()
        };
        let mut there = BTreeSet::new();
        for folder in names(&page).into_iter().filter(|name| page.join(name).is_dir()) {
            there.extend(names(&page.join(&folder)).into_iter().map(|name| (folder.clone(), name)));
        }
        there.remove(&("vendor".to_owned(), "README.md".to_owned()));
        let listed = FILES.iter().map(|(folder, name, _)| ((*folder).to_owned(), (*name).to_owned())).collect();
        assert_eq!(there, listed, "compare the folder with the list in assets.rs");
        for (folder, name, bytes) in FILES {
            let lines = bytes.iter().filter(|byte| **byte == b'\n').count();
            assert!(lines <= MAX_LINES, "{folder}/{name} has {lines} lines: split it by what it does");
            // Importing Preact directly would bypass the wrapper that escapes invisible characters in names.
            let own = *name == "preact.js" || !String::from_utf8_lossy(bytes).contains("vendor/preact.js");
            assert!(own, "{folder}/{name} goes by vendor/preact.js: import base/preact.js");
        }
    }

    #[test]
    fn page_lists_assets_and_members() {
        let page = page("http://a:1 http://b:1", "", None);
        assert!(page.contains("content=\"http://a:1 http://b:1\""), "{page}");
        assert!(page.contains("href=\"/web/vendor/preact.js\"") && !page.contains("<!--"), "{page}");
    }
}
