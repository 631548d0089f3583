use proptest::prelude::*;

use super::*;

fn key() -> SigningKey {
    SigningKey::from_seed(&[7; 32])
}

/// The expiry time of the capabilities in these tests.
const EXPIRES_AT: u64 = 1_000_000;

fn other() -> CapabilityBearer {
    at(EXPIRES_AT - 1)
}

fn at(now_ms: u64) -> CapabilityBearer {
    CapabilityBearer::Other { signer: key().public(), now_ms }
}

fn any_capability() -> impl Strategy<Value = Capability> {
    let ids =
        (0..CapabilityMethod::ALL.len(), any::<u128>(), any::<u64>(), any::<Option<u64>>(), any::<Option<u128>>());
    (ids, any::<u64>()).prop_map(|((method, cluster, server, epoch, blob), max_bytes)| Capability {
        method: CapabilityMethod::ALL[method],
        cluster_id: ClusterId(cluster),
        server_id: ServerId(server),
        epoch: epoch.map(Epoch),
        blob_id: blob.map(BlobId),
        max_bytes,
    })
}

fn put() -> Capability {
    Capability {
        method: CapabilityMethod::Put,
        cluster_id: ClusterId(1),
        server_id: ServerId(2),
        epoch: Some(Epoch(3)),
        blob_id: Some(BlobId(4)),
        max_bytes: 5,
    }
}

fn demand() -> RequiredCapability {
    RequiredCapability {
        method: CapabilityMethod::Put,
        cluster_id: ClusterId(1),
        server_id: ServerId(2),
        epoch: Some(Epoch(3)),
        blob_id: Some(BlobId(4)),
    }
}

proptest! {
    #[test]
    fn signed_capability_round_trips(capability in any_capability()) {
        prop_assert_eq!(Capability::verify(other(), &capability.sign(&key(), EXPIRES_AT)), Ok(capability));
    }

    #[test]
    fn any_altered_bit_is_refused(capability in any_capability(), position in any::<prop::sample::Index>(), bit in 0..8) {
        let mut form = URL_SAFE_NO_PAD.decode(capability.sign(&key(), EXPIRES_AT)).expect("minted text decodes");
        let position = position.index(form.len());
        form[position] ^= 1_u8 << bit;
        let altered = URL_SAFE_NO_PAD.encode(form);
        prop_assert_eq!(Capability::verify(other(), &altered), Err(CapabilityError::Forged));
    }

    #[test]
    fn any_altered_character_is_refused(capability in any_capability(), position in any::<prop::sample::Index>(), character in any::<u8>()) {
        let mut text = capability.sign(&key(), EXPIRES_AT).into_bytes();
        let position = position.index(text.len());
        prop_assume!(text[position] != character % 128);
        text[position] = character % 128;
        let altered = String::from_utf8(text).expect("still ASCII");
        prop_assert!(Capability::verify(other(), &altered).is_err());
    }

    #[test]
    fn only_directory_nodes_need_no_signature(capability in any_capability()) {
        let (plain, signed) = (capability.mint(), capability.sign(&key(), EXPIRES_AT));
        prop_assert_eq!(Capability::verify(CapabilityBearer::Directory, &plain), Ok(capability));
        prop_assert_eq!(Capability::verify(other(), &plain), Err(CapabilityError::Malformed));
        prop_assert_eq!(Capability::verify(CapabilityBearer::Directory, &signed), Err(CapabilityError::Malformed));
    }

    #[test]
    fn no_text_panics(text in ".{0,200}") {
        prop_assert!(Capability::verify(other(), &text).is_err());
    }

    /// A directory node's capability is unsigned, so the parser itself must reject non-canonical bytes.
    #[test]
    fn encoding_is_canonical(bytes in any::<[u8; BODY_BYTES]>(), method in 0..10_u8, present in 0..5_u8) {
        let mut form = bytes;
        (form[0], form[1], form[26]) = (FORMAT_VERSION, method, present);
        let text = URL_SAFE_NO_PAD.encode(form);
        if let Ok(read) = Capability::verify(CapabilityBearer::Directory, &text) {
            prop_assert_eq!(read.mint(), text);
        }
    }
}

#[test]
fn another_secret_is_refused() {
    let text = put().sign(&SigningKey::from_seed(&[8; 32]), EXPIRES_AT);
    assert_eq!(Capability::verify(other(), &text), Err(CapabilityError::Forged));
}

#[test]
fn expires_at_its_deadline() {
    let text = put().sign(&key(), EXPIRES_AT);
    assert_eq!(Capability::verify(at(EXPIRES_AT - 1), &text), Ok(put()));
    assert_eq!(Capability::verify(at(EXPIRES_AT), &text), Err(CapabilityError::Ended));
}

#[test]
fn a_write_must_name_the_current_epoch() {
    assert_eq!(put().check(&demand()), Ok(()));
    assert_eq!(Capability { epoch: None, ..put() }.check(&demand()), Err(CapabilityError::WrongEpoch));
    assert_eq!(
        put().check(&RequiredCapability { epoch: Some(Epoch(4)), ..demand() }),
        Err(CapabilityError::WrongEpoch)
    );
    assert_eq!(put().check(&RequiredCapability { epoch: None, ..demand() }), Err(CapabilityError::WrongEpoch));
    let get = Capability { method: CapabilityMethod::Get, epoch: None, ..put() };
    assert_eq!(get.check(&RequiredCapability { method: CapabilityMethod::Get, epoch: None, ..demand() }), Ok(()));
}

#[test]
fn is_valid_for_only_one_call() {
    let refused = |demand: RequiredCapability| put().check(&demand).expect_err("is for another call");
    assert_eq!(
        refused(RequiredCapability { method: CapabilityMethod::Delete, ..demand() }),
        CapabilityError::WrongMethod
    );
    assert_eq!(refused(RequiredCapability { cluster_id: ClusterId(9), ..demand() }), CapabilityError::WrongCluster);
    assert_eq!(refused(RequiredCapability { server_id: ServerId(9), ..demand() }), CapabilityError::WrongServer);
    assert_eq!(refused(RequiredCapability { blob_id: Some(BlobId(9)), ..demand() }), CapabilityError::WrongBlob);
    assert_eq!(refused(RequiredCapability { blob_id: None, ..demand() }), CapabilityError::WrongBlob);
}
