//! Keeps a client's HTTP headers out of the Raft log unless a bucket policy tests them. A proposal is first sent
//! without them. If the state machine needs a header, it rejects the proposal and names the header, and the proposal is
//! sent again with it.

use crate::status::ProposeError;
use ringmaster_domain::{CommandResult, PolicyHeader, Proposal, Schema, decode_result};

/// Proposes through `send`: once, and once more for each header that a bucket policy tests.
pub(super) async fn propose_withholding<F: Future<Output = Result<bytes::Bytes, ProposeError>>>(
    mut proposal: Proposal,
    schema: Schema,
    send: impl Fn(Vec<u8>) -> F,
) -> Result<CommandResult, ProposeError> {
    let client = proposal.client.take().filter(|_| schema >= Schema::THIRD);
    let mut disclosed = Vec::new();
    loop {
        proposal.client = client.as_ref().map(|client| Box::new(client.disclosing(&disclosed)));
        let bytes = proposal.encode_for(schema).map_err(|fault| ProposeError::Refused(fault.0))?;
        let response = send(bytes).await?;
        let result = decode_result(&response).map_err(|fault| ProposeError::OutcomeUnknown(fault.to_string()))?;
        match result.as_ref().err().and_then(PolicyHeader::requested_by) {
            Some(header) if !disclosed.contains(&header) => disclosed.push(header),
            _ => return Ok(result),
        }
    }
}
