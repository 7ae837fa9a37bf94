//! The names and contents of the files. `docs/reference/backup-format.md` is their specification.
//!
//! Invariant: a change that an existing reader would misread gets a new format number, and older formats stay readable.

pub(crate) mod data_file;
pub(crate) mod names;

use std::time::Duration;

use bytes::Bytes;
use proto::backup_record;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::chain::unix_time;
use crate::error::{Error, Result};
use crate::keys::{self, Keys};
use crate::model::{Contents, Dataset, KeyRange, Keyspace, Scope};

const PLAIN_FORMAT: u64 = 1;
const ENCRYPTED_FORMAT: u64 = 2;
/// Plain or encrypted. Only the documents that need it have it, so earlier releases read all others.
const FORMAT_3: u64 = 3;

/// What a backup is of. It is fixed when the backup starts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The position in the chain. Backup 1 is the full one.
    pub(crate) number: u32,
    /// The id of the previous backup's manifest.
    pub(crate) parent: Option<String>,
    pub(crate) cluster_id: u64,
    pub(crate) timestamp: u64,
    /// The cluster time of the snapshot, if the timestamp is ahead of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unix_seconds: Option<u64>,
    pub(crate) scope: Scope,
    pub(crate) keyspaces: Vec<Keyspace>,
}

impl Header {
    /// The time of the snapshot since 1970.
    pub(crate) fn time(&self) -> Duration {
        self.unix_seconds.map_or(unix_time(self.timestamp), Duration::from_secs)
    }

    /// Whether this is a later backup of the same data, by both its timestamp and its date.
    pub(crate) fn follows(&self, other: &Self) -> bool {
        (self.cluster_id, &self.scope) == (other.cluster_id, &other.scope)
            && self.timestamp > other.timestamp
            && self.time() >= other.time()
    }

    /// The scope in the cluster's records.
    pub(crate) fn recorded_scope(&self) -> backup_record::Scope {
        match self.only_keyspace() {
            Some(keyspace) => backup_record::Scope::Keyspace(keyspace.id),
            None if self.scope == Scope::ApiV1 => backup_record::Scope::V1,
            None => backup_record::Scope::Cluster,
        }
    }

    /// Serialises a document that contains this header, in the earliest format that can express it.
    pub(crate) fn encode(&self, document: &impl Serialize, keys: Option<&Keys>) -> Bytes {
        if self.unix_seconds.is_some() { encode_in_format_3(document, keys) } else { encode(document, keys) }
    }

    /// The keyspace, if the backup covers nothing else.
    pub(crate) fn only_keyspace(&self) -> Option<&Keyspace> {
        self.scope.only_keyspace(&self.keyspaces)
    }
}

/// The file that makes a backup complete.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) id: String,
    pub(crate) header: Header,
    /// What the cluster held, including the keys that had not changed.
    pub(crate) contents: Contents,
    /// Ordered by dataset and key. No two overlap.
    pub(crate) files: Vec<DataFile>,
    #[serde(skip)]
    pub(crate) is_encrypted: bool,
}

/// The description of a data file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DataFile {
    /// Relative to the destination.
    pub(crate) path: String,
    pub(crate) dataset: Dataset,
    #[serde(with = "hex")]
    pub(crate) first: Bytes,
    #[serde(with = "hex")]
    pub(crate) last: Bytes,
    pub(crate) puts: u64,
    pub(crate) deletions: u64,
    pub(crate) size: u64,
    pub(crate) uncompressed_size: u64,
    pub(crate) checksum: String,
}

/// The work of an unfinished backup.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) header: Header,
    pub(crate) ranges: Vec<(Dataset, KeyRange)>,
}

/// A part of a planned range whose data files are all written.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) dataset: Dataset,
    pub(crate) range: KeyRange,
    pub(crate) contents: Contents,
    pub(crate) files: Vec<DataFile>,
}

#[derive(Serialize, Deserialize)]
struct Envelope<'a> {
    format: u64,
    checksum: String,
    #[serde(borrow)]
    body: &'a RawValue,
}

pub(crate) fn checksum(bytes: &[u8]) -> String {
    let mut digest = crc64fast::Digest::new();
    digest.write(bytes);
    format!("{:016x}", digest.sum64())
}

/// The body of an encrypted document: the age file of the plain body.
#[derive(Serialize, Deserialize)]
struct Ciphertext(#[serde(with = "hex")] Bytes);

/// A manifest, plan or checkpoint that was read.
pub(crate) struct Decoded<T> {
    pub(crate) document: T,
    pub(crate) is_encrypted: bool,
}

/// Serialises a document with the format version and a checksum. With `keys`, the checksum covers the ciphertext, so
/// that corruption is not taken for a wrong key.
pub(crate) fn encode(document: &impl Serialize, keys: Option<&Keys>) -> Bytes {
    keys.map_or_else(|| envelope(PLAIN_FORMAT, document), |keys| envelope(ENCRYPTED_FORMAT, &encrypt(document, keys)))
}

pub(crate) fn encode_in_format_3(document: &impl Serialize, keys: Option<&Keys>) -> Bytes {
    keys.map_or_else(|| envelope(FORMAT_3, document), |keys| envelope(FORMAT_3, &encrypt(document, keys)))
}

fn encrypt(document: &impl Serialize, keys: &Keys) -> Ciphertext {
    let body = serde_json::to_vec(document).expect("invariant: all maps have string keys");
    Ciphertext(keys.encrypt(&body).into())
}

fn envelope(format: u64, body: &impl Serialize) -> Bytes {
    let body = serde_json::value::to_raw_value(body).expect("invariant: all maps have string keys");
    let envelope = Envelope { format, checksum: checksum(body.get().as_bytes()), body: &body };
    serde_json::to_vec(&envelope).expect("invariant: the body is JSON").into()
}

/// The inverse of [`encode`] and [`encode_in_format_3`]. `file` is for the error.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8], file: &str, keys: Option<&Keys>) -> Result<Decoded<T>> {
    /// The only field that every later format promises.
    #[derive(Deserialize)]
    struct Version {
        format: u64,
    }
    let damaged = |problem: String| Error::Damaged { file: file.to_owned(), problem };
    let unreadable = |error: serde_json::Error| {
        damaged(if error.is_eof() { "is truncated".to_owned() } else { format!("is corrupted ({error})") })
    };
    match serde_json::from_slice::<Version>(bytes).map_err(unreadable)?.format {
        0 => return Err(damaged("is corrupted (there is no format 0)".to_owned())),
        PLAIN_FORMAT | ENCRYPTED_FORMAT | FORMAT_3 => {}
        format => return Err(Error::NewerFormat { file: file.to_owned(), format }),
    }
    let envelope: Envelope = serde_json::from_slice(bytes).map_err(unreadable)?;
    if checksum(envelope.body.get().as_bytes()) != envelope.checksum {
        return Err(damaged("is corrupted (its checksum does not match)".to_owned()));
    }
    let is_encrypted =
        envelope.format == ENCRYPTED_FORMAT || (envelope.format == FORMAT_3 && envelope.body.get().starts_with('"'));
    let document = if is_encrypted {
        let Ciphertext(ciphertext) = serde_json::from_str(envelope.body.get()).map_err(unreadable)?;
        serde_json::from_slice(&keys::decrypt(keys, &ciphertext, file)?)
    } else {
        serde_json::from_str(envelope.body.get())
    };
    Ok(Decoded { document: document.map_err(unreadable)?, is_encrypted })
}

/// Keys in JSON, as hexadecimal strings.
pub(crate) mod hex {
    use bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(key: &Bytes, out: S) -> Result<S::Ok, S::Error> {
        let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
        out.serialize_str(&key.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect::<String>())
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Bytes, D::Error> {
        let digit = |byte: &u8| char::from(*byte).to_digit(16);
        let byte = |pair: &[u8]| Some((digit(pair.first()?)? * 16 + digit(pair.get(1)?)?) as u8);
        let key: Option<Bytes> = String::deserialize(input)?.as_bytes().chunks(2).map(byte).collect();
        key.ok_or_else(|| D::Error::custom("a key is not hexadecimal"))
    }
}
