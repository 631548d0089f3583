//! AWS Signature Version 4.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::hmac;

use ringmaster_platform::hashing::sha256;

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// Lower-case names with their values, in the order in which they are signed.
pub(crate) type SortedHeaderMap = std::collections::BTreeMap<String, String>;

pub struct SigV4Credentials {
    pub access_key: String,
    pub secret_key: String,
    pub session_token: Option<String>,
    pub region: String,
}

pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

pub(crate) fn encode_path(text: &str) -> String {
    utf8_percent_encode(text, RESERVED_IN_PATH).to_string()
}

impl SigV4Credentials {
    /// Signs all of `headers`, and adds those of the signature. The URL's query is in canonical form.
    pub(crate) fn sign(&self, method: &str, url: &url::Url, headers: &mut SortedHeaderMap, payload: &str) {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let host = &url[url::Position::BeforeHost..url::Position::AfterPort];
        let token = self.session_token.as_deref().map(|token| ("x-amz-security-token", token));
        let added = [("host", host), ("x-amz-date", time.as_str()), ("x-amz-content-sha256", payload)];
        headers.extend(added.into_iter().chain(token).map(|(name, value)| (name.to_owned(), value.to_owned())));

        let names = headers.keys().map(String::as_str).collect::<Vec<_>>().join(";");
        let mut request = format!("{method}\n{}\n{}\n", url.path(), url.query().unwrap_or_default());
        for (name, value) in &*headers {
            request.push_str(&format!("{name}:{}\n", value.split_ascii_whitespace().collect::<Vec<_>>().join(" ")));
        }
        let digest = hex::encode(sha256(format!("{request}\n{names}\n{payload}")).0);
        let scope = format!("{}/{}/s3/aws4_request", &time[..8], self.region);
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
        let mut key = format!("AWS4{}", self.secret_key).into_bytes();
        for text in scope.split('/').chain([signed.as_str()]) {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec();
        }
        let (access_key, signature) = (&self.access_key, hex::encode(key));
        headers.insert(
            "authorization".to_owned(),
            format!("AWS4-HMAC-SHA256 Credential={access_key}/{scope}, SignedHeaders={names}, Signature={signature}"),
        );
    }
}
