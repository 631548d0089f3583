//! Extended attributes, stored as properties with Base64 values.

use std::ffi::OsStr;

use base64::prelude::{BASE64_STANDARD, Engine};
use fuser::Errno;
use nix::libc;
use ringmaster_protocol::properties::{PropertyInfo, SetPropertiesRequest};

use super::Volume;
use crate::Result;
use crate::remote::{by_id, stale_if_missing};

const PREFIX: &str = "xattr:";

/// Returns the name of the property that stores an extended attribute. ACLs, capabilities and security labels are
/// refused, because anybody who may write a file may set its properties, and could forge them.
pub(crate) fn property_name(name: &OsStr) -> Result<String> {
    let name = name.to_str().ok_or(Errno::EILSEQ)?;
    match name.split_once('.') {
        _ if name.contains(char::is_control) => Err(Errno::EINVAL),
        Some(("user" | "trusted", _)) => Ok(format!("{PREFIX}{name}")),
        _ => Err(Errno::EOPNOTSUPP),
    }
}

impl Volume {
    async fn properties(&self, ino: u64) -> Result<Vec<PropertyInfo>> {
        let attributes = self.committed(ino).await?;
        if !attributes.has_properties || !attributes.linked {
            return Ok(Vec::new());
        }
        let found = self.remote.call(|it| async move { it.properties(&by_id(attributes.file_id)).await }).await;
        Ok(found.map_err(stale_if_missing)?.properties)
    }

    pub(crate) async fn xattr(&self, ino: u64, name: &str) -> Result<Vec<u8>> {
        let property = self.properties(ino).await?.into_iter().find(|it| it.name == name).ok_or(Errno::ENODATA)?;
        BASE64_STANDARD.decode(property.value).map_err(|_| Errno::EIO)
    }

    /// Each name is followed by a zero byte.
    pub(crate) async fn xattr_names(&self, ino: u64, is_root: bool) -> Result<Vec<u8>> {
        let properties = self.properties(ino).await?;
        let names = properties.iter().filter_map(|property| property.name.strip_prefix(PREFIX));
        let visible = names.filter(|name| name.starts_with("user.") || (is_root && name.starts_with("trusted.")));
        Ok(visible.flat_map(|name| name.bytes().chain([0])).collect())
    }

    /// Removes the attribute if there is no value. The check of `flags` is not atomic across clients.
    pub(crate) async fn set_xattr(&self, ino: u64, name: String, value: Option<Vec<u8>>, flags: i32) -> Result<()> {
        if flags != 0 {
            match self.properties(ino).await?.iter().any(|property| property.name == name) {
                true if flags & libc::XATTR_CREATE != 0 => return Err(Errno::EEXIST),
                false if flags & libc::XATTR_REPLACE != 0 => return Err(Errno::ENODATA),
                _ => {}
            }
        }
        let mut change = SetPropertiesRequest { file: by_id(self.file_id(ino)?), ..SetPropertiesRequest::default() };
        match value {
            Some(value) => change.set.push(PropertyInfo { name, value: BASE64_STANDARD.encode(value) }),
            None => change.remove.push(name),
        }
        let change = &change;
        match self.remote.call(|it| async move { it.set_properties(change, None).await }).await {
            Ok(()) => self.fetch(ino).await.map(drop),
            Err(errno) if [Errno::EINVAL, Errno::EFBIG].contains(&errno) => Err(Errno::ENOSPC),
            Err(errno) => Err(stale_if_missing(errno)),
        }
    }
}
