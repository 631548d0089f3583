//! Types for public links and outgoing shares. They are non-exhaustive, so the examples are parsed from JSON.

use ringmaster_protocol::links::{
    GivenShare, GivenShares, LinkInfo, Links, MakeUploadLink, UploadLimits, UploadReceipt,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::super::schema::Shapes;
use super::{text, time};

fn read<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).expect("the value has the type's fields")
}

pub(super) fn check(shapes: &mut Shapes<'_>) {
    let make = json!({
        "name": "a", "file_id": 1, "path": "/a", "owner": "ann", "expires_at": time(), "password": "a",
        "max_files": 1, "max_bytes": 1,
    });
    shapes.request("MakeUploadLink", &read::<MakeUploadLink>(&make));

    let limits = UploadLimits::default();
    shapes.answer("UploadLimits", &limits, &limits);
    let mut link = LinkInfo::default();
    (link.link, link.path, link.owner) = (Some(text()), Some(text()), Some(text()));
    (link.expires_at, link.downloads, link.uploads) = (Some(time()), Some(1), Some(limits));
    shapes.answer("LinkInfo", &link, &LinkInfo::default());
    shapes.answer("Links", &read::<Links>(&json!({"links": [link]})), &Links::default());
    let receipt = UploadReceipt::new(text(), 1);
    shapes.answer("UploadReceipt", &receipt, &receipt);

    let share: GivenShare = read(&json!({"file_id": 1, "path": "/a", "kind": "file", "with": ["bob"]}));
    shapes.answer("GivenShare", &share, &share);
    shapes.answer("GivenShares", &GivenShares::new(vec![share], Some(text())), &GivenShares::new(Vec::new(), None));
}
