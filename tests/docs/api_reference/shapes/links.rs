//! Types for public links and outgoing shares. They are non-exhaustive, so the examples are parsed from JSON.

use ringmaster_protocol::links::{
    CreateUploadLinkRequest, LinkInfo, LinkList, OutgoingShareInfo, OutgoingShareList, UploadLimits, UploadReceipt,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::super::schema::SchemaChecker;
use super::{text, time};

fn read<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).expect("the value has the type's fields")
}

pub(super) fn check(shapes: &mut SchemaChecker<'_>) {
    let make = json!({
        "name": "a", "file_id": 1, "path": "/a", "owner": "ann", "expires_at": time(), "password": "a",
        "max_files": 1, "max_bytes": 1,
    });
    shapes.request("MakeUploadLink", &read::<CreateUploadLinkRequest>(&make));

    let limits = UploadLimits::default();
    shapes.response("UploadLimits", &limits, &limits);
    let mut link = LinkInfo::default();
    (link.link, link.path, link.owner) = (Some(text()), Some(text()), Some(text()));
    (link.expires_at, link.downloads, link.uploads) = (Some(time()), Some(1), Some(limits));
    shapes.response("LinkInfo", &link, &LinkInfo::default());
    shapes.response("Links", &read::<LinkList>(&json!({"links": [link]})), &LinkList::default());
    let receipt = UploadReceipt::new(text(), 1);
    shapes.response("UploadReceipt", &receipt, &receipt);

    let share: OutgoingShareInfo = read(&json!({"file_id": 1, "path": "/a", "kind": "file", "with": ["bob"]}));
    shapes.response("GivenShare", &share, &share);
    shapes.response(
        "GivenShares",
        &OutgoingShareList::new(vec![share], Some(text())),
        &OutgoingShareList::new(Vec::new(), None),
    );
}
