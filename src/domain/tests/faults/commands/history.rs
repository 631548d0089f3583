//! The commands on single versions.

use ringmaster_domain::attributes::{RetainUntil, Tags};
use ringmaster_domain::iam::CannedAcl;
use ringmaster_domain::rows::{Acl, ObjectLockMode, VersionId};
use ringmaster_domain::terms::VersionChange;
use ringmaster_domain::{Command, WallTime, command};

use crate::faults::source::Source;

pub(super) fn delete_object(s: &mut Source<'_>) -> Command {
    let (user, at, version, precondition) = (s.user(), s.at(), s.version_id(), s.precondition());
    let (bypass_governance, without_marker) = (s.flag(), s.one_in(8));
    command::DeleteObject { user, at, version, precondition, bypass_governance, without_marker, origin: s.origin() }
        .into()
}

pub(super) fn set_version(s: &mut Source<'_>) -> Command {
    let change = match s.pick(4) {
        0 => VersionChange::Tags(Tags(s.many(Source::named_text))),
        1 => VersionChange::Acl { acl: s.maybe(Source::object_acl) },
        2 => VersionChange::RetainUntil { retain: s.maybe(Source::retain_until), bypass_governance: s.flag() },
        _ => VersionChange::LegalHold(s.flag()),
    };
    command::SetVersion { user: s.user(), at: s.at(), folder: s.one_in(4), version: s.version_id(), change }.into()
}

impl Source<'_> {
    pub(crate) fn version_id(&mut self) -> Option<VersionId> {
        self.one_in(4).then(|| if self.flag() { VersionId::Null } else { VersionId::Of(self.etag()) })
    }

    pub(crate) fn retain_until(&mut self) -> RetainUntil {
        let mode = if self.flag() { ObjectLockMode::Governance } else { ObjectLockMode::Compliance };
        RetainUntil { mode, date: WallTime(self.number()), deadline: self.time() }
    }

    pub(crate) fn object_acl(&mut self) -> Acl {
        CannedAcl::ALL[usize::from(self.byte()) % CannedAcl::ALL.len()].acl(self.user(), self.user())
    }
}
