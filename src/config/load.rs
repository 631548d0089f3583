//! Loads and validates each role's configuration.
//!
//! The generic functions only collect their arguments, so the large deserializers are compiled here and not in each
//! caller.

use std::path::Path;

use super::{BaseUrl, ConfigError, DirectoryConfig, FileServerConfig, ProcessRole, checks, sources};

impl DirectoryConfig {
    /// Reads and checks the configuration of a directory node. Only the variables in `env` that start with
    /// [`crate::ENV_PREFIX`] are used (see [`crate::environment`]). Each of `flags` is `key=value`.
    ///
    /// # Errors
    /// Lists every problem that was found.
    pub fn load(
        path: &Path,
        env: impl IntoIterator<Item = (String, String)>,
        flags: &[String],
    ) -> Result<Self, ConfigError> {
        Self::load_sources(path, env.into_iter().collect(), flags)
    }

    fn load_sources(path: &Path, env: Vec<(String, String)>, flags: &[String]) -> Result<Self, ConfigError> {
        let mut config: Self = sources::load(ProcessRole::Directory, path, env, flags)?;
        let own = BaseUrl::of(config.node.listen, config.tls().is_some());
        config.node.advertise.get_or_insert(own);
        checks::directory(&config)?;
        Ok(config)
    }
}

impl FileServerConfig {
    /// Reads and checks the configuration of a file server; see [`DirectoryConfig::load`].
    ///
    /// # Errors
    /// Lists every problem that was found.
    pub fn load(
        path: &Path,
        env: impl IntoIterator<Item = (String, String)>,
        flags: &[String],
    ) -> Result<Self, ConfigError> {
        Self::load_sources(path, env.into_iter().collect(), flags)
    }

    fn load_sources(path: &Path, env: Vec<(String, String)>, flags: &[String]) -> Result<Self, ConfigError> {
        let config: Self = sources::load(ProcessRole::FileServer, path, env, flags)?;
        checks::file_server(&config)?;
        Ok(config)
    }
}
