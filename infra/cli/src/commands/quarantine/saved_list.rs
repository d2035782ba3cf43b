//! Lists of messages on this machine.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::aws::Aws;
use crate::failure::Failure;
use crate::tables::quarantined::Case;
use crate::text::text;

const LIST_PREFIX: &str = "list-";
/// How long a saved list can be used. Later, the messages may be others.
const MAX_LIST_AGE: Duration = Duration::from_secs(7 * 86_400);
/// Lists that are kept. The page saves one each time it shows the quarantine, and 100,000 messages need 30 MB.
const MAX_LISTS: usize = 20;

/// A list of messages in a file, so that an action does not include what arrived later.
#[derive(Debug)]
pub(crate) struct SavedList {
    pub(crate) name: String,
    pub(crate) length: usize,
    file: BufWriter<File>,
}

impl SavedList {
    pub(crate) fn create(aws: &Aws) -> Result<Self, Failure> {
        let folder = folder()?;
        fs::create_dir_all(&folder)?;
        remove_old_lists(&folder);
        let random = aws.database.new_id().simple().to_string();
        let name = format!("{LIST_PREFIX}{}", random.get(26..).unwrap_or(&random));
        let file = BufWriter::new(File::create(folder.join(&name))?);
        Ok(Self { name, length: 0, file })
    }

    pub(crate) fn add(&mut self, case: &Case) -> Result<(), Failure> {
        self.length += 1;
        let line = serde_json::to_string(case).map_err(std::io::Error::from)?;
        Ok(writeln!(self.file, "{line}")?)
    }

    pub(crate) fn finish(mut self) -> Result<String, Failure> {
        self.file.flush()?;
        Ok(self.name)
    }
}

/// Derives a list's name from a selection, so that a repeated command finds its list again.
pub(super) fn name_of(selection: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    selection.hash(&mut hasher);
    format!("{LIST_PREFIX}{:016x}", hasher.finish())
}

pub(super) fn rename(list: &str, name: &str) -> Result<(), Failure> {
    let folder = folder()?;
    Ok(fs::rename(folder.join(list), folder.join(name))?)
}

/// Returns whether this is the name of a saved list. The id of an event can look the same.
pub(crate) fn is_list(target: &str) -> bool {
    list_path(target).is_some_and(|path| path.is_file())
}

/// Returns whether a list can have this name.
pub(super) fn is_name(name: &str) -> bool {
    name.starts_with(LIST_PREFIX) && name.chars().all(|char| char.is_ascii_alphanumeric() || char == '-')
}

/// Returns the error of a name that neither a list nor an event has.
pub(super) fn expired(name: &str) -> Failure {
    Failure::Usage(text!(
        "the list {name} has expired, or is on another machine, but its messages can still be in quarantine; the last \
         {MAX_LISTS} lists are kept for {} days, so reload the page or repeat your `quarantine list`, and use its new command",
        MAX_LIST_AGE.as_secs() / 86_400
    ))
}

fn list_path(name: &str) -> Option<PathBuf> {
    if is_name(name) { Some(folder().ok()?.join(name)) } else { None }
}

/// Reads a saved list line by line.
pub(crate) fn read_list(name: &str) -> Result<impl Iterator<Item = Result<Case, Failure>> + use<>, Failure> {
    let file = list_path(name).and_then(|path| File::open(path).ok());
    let remedy = text!("; to make a new one, repeat your `quarantine list` with the same options");
    let missing = text!("there is no list {name:?} on this machine") + &remedy;
    let lines = BufReader::new(file.ok_or(Failure::Usage(missing))?).lines();
    let damaged = text!("the list {name} is damaged") + &remedy;
    Ok(lines.map(move |line| serde_json::from_str(&line?).map_err(|_| Failure::Failed(damaged.clone()))))
}

fn folder() -> Result<PathBuf, Failure> {
    let set = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let state = set("XDG_STATE_HOME").or_else(|| Some(set("HOME")?.join(".local/state")));
    let missing = "lists are saved in XDG_STATE_HOME or HOME, and neither is set";
    Ok(state.ok_or_else(|| Failure::Usage(missing.into()))?.join("oncebox"))
}

/// Removes lists that are old, and the oldest ones if there would be more than [`MAX_LISTS`].
fn remove_old_lists(folder: &Path) {
    let mut lists: Vec<(SystemTime, PathBuf)> = Vec::new();
    for file in fs::read_dir(folder).into_iter().flatten().flatten() {
        let written = file.metadata().and_then(|file| file.modified()).unwrap_or(SystemTime::UNIX_EPOCH);
        if file.file_name().to_str().is_some_and(|name| name.starts_with(LIST_PREFIX)) {
            lists.push((written, file.path()));
        }
    }
    lists.sort();
    let too_many = (lists.len() + 1).saturating_sub(MAX_LISTS);
    for (index, (written, path)) in lists.iter().enumerate() {
        if index < too_many || written.elapsed().is_ok_and(|age| age > MAX_LIST_AGE) {
            // A list that cannot be removed does no harm.
            let _ = fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_lists_are_kept() {
        let folder = tempfile::tempdir().unwrap();
        for (age, name) in (0..30).map(|age| (age, format!("{LIST_PREFIX}{age}"))).chain([(99, "other".to_owned())]) {
            let file = File::create(folder.path().join(name)).unwrap();
            let created = file.metadata().unwrap().modified().unwrap();
            file.set_modified(created - Duration::from_secs(60 * age)).unwrap();
        }
        File::open(folder.path().join("list-3")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        remove_old_lists(folder.path());
        let mut left: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|file| file.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left.len(), MAX_LISTS);
        assert!(left.contains(&"other".into()) && left.contains(&"list-0".into()), "{left:?}");
        assert!(!left.contains(&"list-3".into()) && !left.contains(&"list-29".into()), "{left:?}");
    }
}
