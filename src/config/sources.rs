//! Configuration sources, in increasing precedence: defaults, the TOML file, environment variables, flags. The keys of
//! each source are validated before the merge, so that an error can name the source.

use std::fmt;
use std::path::Path;

use figment::providers::{Format, Toml};
use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider};
use serde::de::DeserializeOwned;

use super::ConfigError;
use super::keys::{self, ConfigKey, ConfigValueType, ENV_PREFIX, ProcessRole};
use ringmaster_platform::shell::quote_path;

/// The environment variables that set configuration keys. Invalid UTF-8 is converted lossily, so that such a variable
/// fails validation instead of being ignored.
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .filter(|(name, _)| name.starts_with(ENV_PREFIX))
        .collect()
}

/// Like `environment`, for a process that runs both roles: omits the keys that only the other role has.
pub fn environment_of(role: ProcessRole) -> Vec<(String, String)> {
    let is_for_other_role = |name: &str| {
        let key = key_of(name.trim_start_matches(ENV_PREFIX));
        role.key(&key).is_none() && role.other().key(&key).is_some()
    };
    environment().into_iter().filter(|(name, _)| !is_for_other_role(name)).collect()
}

/// `REPLICATION__INTERVAL` is `replication.interval`.
fn key_of(variable: &str) -> String {
    variable.to_lowercase().replace("__", ".")
}

/// Provides one key from one source.
struct SingleKeyProvider {
    origin: ConfigSource,
    key: String,
    value: Value,
}

impl Provider for SingleKeyProvider {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.origin.to_string())
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        let nested = figment::util::nest(&self.key, self.value.clone());
        let dict = nested.into_dict().ok_or_else(|| figment::Error::from("a key has a name".to_owned()))?;
        Ok(Profile::Default.collect(dict))
    }
}

/// Names a source in messages.
enum ConfigSource {
    Default,
    Variable(String),
    Flag(String),
}

impl fmt::Display for ConfigSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("the defaults"),
            Self::Variable(name) => write!(f, "the environment variable {name}"),
            Self::Flag(text) => write!(f, "the flag `{text}`"),
        }
    }
}

/// Merges the sources and reads them as `T`.
pub(super) fn load<T: DeserializeOwned>(
    role: ProcessRole,
    path: &Path,
    env: impl IntoIterator<Item = (String, String)>,
    flags: &[String],
) -> Result<T, ConfigError> {
    let mut problems = Vec::new();
    let mut figment = Figment::new();
    for key in role.keys() {
        if let keys::ConfigDefault::Value(text) = key.default {
            let value =
                parse_value(key, text).map_err(|why| ConfigError::one(format!("default of {}: {why}", key.name)))?;
            figment =
                figment.merge(SingleKeyProvider { origin: ConfigSource::Default, key: key.name.to_owned(), value });
        }
    }

    let file = read_file(path)?;
    if file.contains_key(role.other().section()) && !file.contains_key(role.section()) {
        let (other, command) = (role.other().noun(), role.other().command());
        return Err(ConfigError::one(format!(
            "{file} is the configuration of a {other}, not of a {}: start it with `ringmaster {command} --config \
             {file}`",
            role.noun(),
            file = quote_path(path),
        )));
    }
    let shown = path.display().to_string();
    unknown_keys(role, &file, "", &shown, &mut problems);
    figment = figment.merge(Toml::file_exact(path));

    for (name, text) in env {
        let Some(rest) = name.strip_prefix(ENV_PREFIX) else { continue };
        let key = key_of(rest);
        figment = add(figment, role, ConfigSource::Variable(name.clone()), &key, &text, &mut problems);
    }
    for flag in flags {
        let Some((key, text)) = flag.split_once('=') else {
            problems.push(format!("the flag `{flag}` is not of the form key=value, as in replication.interval=5s"));
            continue;
        };
        figment = add(figment, role, ConfigSource::Flag(flag.clone()), key.trim(), text, &mut problems);
    }
    if !problems.is_empty() {
        return Err(ConfigError(problems));
    }

    for key in role.keys().iter().filter(|key| key.default == keys::ConfigDefault::Required) {
        let is_replaced = key.name == "server.data_dir" && figment.contains("server.data_dirs");
        if !figment.contains(key.name) && !is_replaced {
            let (section, name) = key.name.split_once('.').unwrap_or(("", key.name));
            problems.push(format!(
                "`{}` is missing: set `{name}` under [{section}] in {shown} to {}, or set the environment variable {}",
                key.name,
                key.takes.expected(),
                key.variable()
            ));
        }
    }
    if !problems.is_empty() {
        return Err(ConfigError(problems));
    }
    figment.extract().map_err(|error| ConfigError(error.into_iter().map(|error| describe(role, &error)).collect()))
}

fn add(
    figment: Figment,
    role: ProcessRole,
    origin: ConfigSource,
    key: &str,
    text: &str,
    problems: &mut Vec<String>,
) -> Figment {
    let Some(known) = role.key(key) else {
        problems.push(unknown_key_message(role, key, &origin.to_string()));
        return figment;
    };
    match parse_value(known, text) {
        Ok(value) => figment.merge(SingleKeyProvider { origin, key: key.to_owned(), value }),
        Err(why) => {
            problems.push(format!("{origin} {why}"));
            figment
        }
    }
}

/// Parses the text of a variable or flag according to its key's type.
fn parse_value(key: &ConfigKey, text: &str) -> Result<Value, String> {
    let invalid = || format!("sets `{}` to \"{text}\", which is not {}", key.name, key.takes.expected());
    match key.takes {
        ConfigValueType::Integer => text.trim().parse::<u64>().map(Value::from).map_err(|_| invalid()),
        ConfigValueType::Boolean => text.trim().parse::<bool>().map(Value::from).map_err(|_| invalid()),
        ConfigValueType::Urls | ConfigValueType::Networks | ConfigValueType::Origins | ConfigValueType::Texts => {
            let urls: Vec<&str> = text.split(',').map(str::trim).filter(|url| !url.is_empty()).collect();
            Ok(Value::from(urls))
        }
        ConfigValueType::Members | ConfigValueType::Webhooks => match text.parse::<Value>() {
            Ok(list @ Value::Array(..)) => Ok(list),
            _ => Err(invalid()),
        },
        ConfigValueType::Text
        | ConfigValueType::Path
        | ConfigValueType::Address
        | ConfigValueType::Url
        | ConfigValueType::Duration
        | ConfigValueType::Size
        | ConfigValueType::Choice(_) => Ok(Value::from(text)),
    }
}

fn read_file(path: &Path) -> Result<Dict, ConfigError> {
    let shown = path.display();
    let text = std::fs::read_to_string(path).map_err(|error| {
        let advice = match error.kind() {
            std::io::ErrorKind::InvalidData => "save it as UTF-8, not as UTF-16 or in a legacy encoding",
            _ => "specify another file with --config",
        };
        ConfigError::one(format!("cannot read the configuration {shown}: {error}; {advice}"))
    })?;
    Toml::from_str(&text).map_err(|error| ConfigError::one(format!("{shown} is not valid TOML: {error}")))
}

fn unknown_keys(role: ProcessRole, dict: &Dict, prefix: &str, source: &str, problems: &mut Vec<String>) {
    for (name, value) in dict {
        let full = if prefix.is_empty() { name.clone() } else { format!("{prefix}.{name}") };
        let is_section = role.keys().iter().any(|key| key.name.starts_with(&format!("{full}.")));
        match value {
            _ if role.key(&full).is_some() => {}
            Value::Dict(_, inner) if is_section || !inner.is_empty() => {
                unknown_keys(role, inner, &full, source, problems);
            }
            _ if is_section => problems.push(format!("`{full}` in {source} is a section: write [{full}]")),
            _ => problems.push(unknown_key_message(role, &full, source)),
        }
    }
}

fn unknown_key_message(role: ProcessRole, key: &str, source: &str) -> String {
    if role == ProcessRole::FileServer && key == "cluster.secret_file" {
        return format!(
            "`{key}`, set by {source}, is from release 279eb89: a file server no longer has the cluster secret. Run \
             `ringmaster upgrade FILE --members URL,…` with this configuration file and the directory nodes' peer URLs. Or \
             make its three changes yourself: remove `{key}`, set `cluster.join_token_file` to a file from `ringmaster \
             join-token --out`, and set `cluster.directory` to each node's `node.peer_advertise`"
        );
    }
    if role.other().key(key).is_some() {
        let (other, this) = (role.other().noun(), role.noun());
        return format!("`{key}`, set by {source}, is a key of a {other}, but this is a {this}: remove it");
    }
    match nearest(key, role.keys().iter().filter(|key| !key.hidden).map(|key| key.name)) {
        Some(near) => format!("`{key}`, set by {source}, is not a known key: did you mean `{near}`?"),
        None => {
            let sections: Vec<&str> = role
                .keys()
                .iter()
                .filter(|key| !key.hidden)
                .filter_map(|key| Some(key.name.split_once('.')?.0))
                .collect();
            let mut sections: Vec<String> = sections.iter().map(|section| format!("[{section}]")).collect();
            sections.dedup();
            let sections = sections.join(", ");
            format!(
                "`{key}`, set by {source}, is not a known key: the sections are {sections}; \
                 docs/operate/configuration.md lists all keys"
            )
        }
    }
}

/// The known name that was most likely intended: the same key in another section, or the smallest edit distance.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let last = |key: &str| key.rsplit('.').next().unwrap_or_default().to_owned();
    known
        .map(|key| {
            let edits = strsim::levenshtein(key, name);
            (if last(key) == last(name) { edits.min(1) } else { edits }, edits, key)
        })
        .min()
        .filter(|(weight, _, key)| *weight <= key.len().max(name.len()) / 3)
        .map(|(_, _, key)| key)
}

/// Formats an error as one line with the key, its source, the cause and the expected type.
fn describe(role: ProcessRole, error: &figment::Error) -> String {
    use figment::error::Kind;
    let source = match &error.metadata {
        Some(metadata) => match metadata.source.as_ref().and_then(figment::Source::file_path) {
            Some(path) => path.display().to_string(),
            None => metadata.name.to_string(),
        },
        None => "the configuration".to_owned(),
    };
    let path = error.path.join(".");
    let key = role.keys().iter().find(|key| path == key.name || path.starts_with(&format!("{}.", key.name)));
    let expected = key.map(|key| format!("; expected {}", key.takes.expected())).unwrap_or_default();
    match &error.kind {
        Kind::UnknownField(name, known) => {
            let hint = match nearest(name, known.iter().copied()) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("the valid keys are {}", known.join(", ")),
            };
            format!("`{path}.{name}`, set by {source}, is not a known key: {hint}")
        }
        Kind::MissingField(name) => format!("`{path}.{name}`, in {source}, is missing{expected}"),
        Kind::Message(why) => format!("`{path}`, set by {source}, is not valid: {why}{expected}"),
        kind => format!("`{path}`, set by {source}, is not valid: {kind}{expected}"),
    }
}
