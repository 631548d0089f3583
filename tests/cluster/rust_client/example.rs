use anyhow::{Context, Result};
use ringmaster::client::{Directory, ReadOptions, Source, UpdateOptions, WriteOptions};
use ringmaster::protocol::api::FileName;
use ringmaster::protocol::problem::Code;

#[tokio::main]
async fn main() -> Result<()> {
    let password = std::env::var("RINGMASTER_PASSWORD").context("set RINGMASTER_PASSWORD")?;
    println!("visit number {}", count_visit("http://127.0.0.1:7400", &password).await?);
    Ok(())
}

/// Increments the number in a file, without losing the increments of other clients.
pub(crate) async fn count_visit(url: &str, password: &str) -> Result<u64> {
    let client = Directory::new(vec![url.parse()?], None)?;
    let login = client.login("admin", password).await?;
    let client = client.with_token(Some(login.token))?;

    let file = FileName { path: Some("/example/visits".to_owned()), ..FileName::default() };
    if let Err(error) = client.write(&file, Source::bytes("0"), WriteOptions::default()).await
        && error.code() != Some(Code::AlreadyExists)
    {
        return Err(error.into());
    }
    let visits = loop {
        let mut bytes = Vec::new();
        let download = client.read(&file, &ReadOptions::default(), &mut bytes).await?;
        let visits = String::from_utf8(bytes)?.parse::<u64>()? + 1;

        // The update is refused if the file has changed since it was read.
        let options = UpdateOptions { if_match: download.head.etag, ..UpdateOptions::default() };
        match client.update(&file, Source::bytes(visits.to_string()), options).await {
            Ok(_) => break visits,
            Err(error) if error.code() == Some(Code::VersionConflict) => {}
            Err(error) => return Err(error.into()),
        }
    };
    client.logout().await?;
    Ok(visits)
}
