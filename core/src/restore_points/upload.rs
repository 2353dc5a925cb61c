//! Stores the pinned tails of a shard as pieces: one job reads, while a bounded number of requests write.

use bytes::Bytes;
use highwater_security::encryption::Seed;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::tail::Tail;
use super::{Host, Obstacle, name_of};
use crate::config::RemoteConfig;
use crate::ids::JobId;
use crate::job::{Job, PieceJob, PieceRead};
use crate::metadata::remote::ObjectId;
use crate::remote::names;
use crate::remote::point::LogCopy;
use crate::remote::store::{Operation, StoreClient, StoreId, StoreResult, StoreUser};

/// No further piece is read while so many are being stored.
const REQUESTS_MAX: usize = 16;

/// No further piece is read while those being stored have the size of so many extents.
const BUFFERED_EXTENTS_MAX: u64 = 2;

/// Uploads the log tails that a shard has pinned for a restore point.
pub(super) struct Uploader {
    pub(super) store: StoreClient<Put>,
    /// The bytes in its requests, including those of cancelled uploads.
    buffered_bytes: u64,
    upload: Option<Upload>,
    random: ChaCha12Rng,
}

/// The purpose of a request.
pub(super) struct Put {
    number: u64,
    bytes: u64,
}

struct Upload {
    /// The point's number.
    number: u64,
    /// The last one is being read.
    unread: Vec<Tail>,
    read: Vec<LogCopy>,
    job: Option<JobId>,
    /// Its requests in progress.
    puts: usize,
    failure: Option<String>,
}

impl Uploader {
    pub(super) fn new(random: ChaCha12Rng, config: &RemoteConfig) -> Self {
        Self {
            store: StoreClient::new(StoreUser::Pieces, config.request_timeout),
            buffered_bytes: 0,
            upload: None,
            random,
        }
    }

    /// Begins to store `tails` for a point, unless that has begun. Returns the logs once all pieces are stored.
    pub(super) fn poll(
        &mut self,
        host: &mut Host<'_>,
        number: u64,
        tails: Vec<Tail>,
    ) -> Result<Vec<LogCopy>, Obstacle> {
        self.upload.get_or_insert(Upload {
            number,
            unread: tails,
            read: Vec::new(),
            job: None,
            puts: 0,
            failure: None,
        });
        self.maybe_read(host);

        let upload = self.upload.as_ref().expect("it has begun");
        match &upload.failure {
            Some(reason) => Err(Obstacle::Failed(reason.clone())),
            None if upload.unread.is_empty() && upload.puts == 0 => Ok(upload.read.clone()),
            None => Err(Obstacle::Waiting("its records are being uploaded".into())),
        }
    }

    /// Unpins the tails. Requests in progress leave garbage.
    pub(super) fn cancel(&mut self) {
        self.upload = None;
    }

    pub(super) fn handle_job(&mut self, host: &mut Host<'_>, job: JobId, read: PieceRead) {
        let Some(upload) = self.upload.as_mut().filter(|upload| upload.job == Some(job)) else { return };
        upload.job = None;
        let tail = upload.unread.last_mut().expect("a job reads the last tail");
        let id = tail.copy.partition();

        match read.piece {
            Err(error) => upload.failure = Some(format!("cannot read {}: {error}", name_of(host.image, id))),
            Ok(None) => {}
            Ok(Some(_)) if !host.tiering.is_claim_verified() => upload.failure = Some("it has lost its claim".into()),
            Ok(Some((entry, parts))) => {
                tail.copy.pieces.push(entry);
                tail.source = (entry.span.end < tail.copy.end).then_some(read.rest);

                let put = Put { number: upload.number, bytes: entry.span.bytes };
                upload.puts += 1;
                self.buffered_bytes += put.bytes;
                self.store.submit(host.now.mono, put, Operation::Put { name: names::piece(id, &entry), parts });
            }
        }
        self.maybe_read(host);
    }

    pub(super) fn handle_stored(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        let Some((put, result)) = self.store.complete(host.now.mono, id, result) else { return };
        self.buffered_bytes -= put.bytes;
        if let Some(upload) = self.upload.as_mut().filter(|upload| upload.number == put.number) {
            upload.puts -= 1;
            if let Err(error) = result {
                upload.failure = Some(format!("cannot write to the bucket: {error}"));
            }
        }
        self.maybe_read(host);
    }

    fn maybe_read(&mut self, host: &mut Host<'_>) {
        let Some(upload) = self.upload.as_mut().filter(|upload| upload.job.is_none() && upload.failure.is_none())
        else {
            return;
        };
        while let Some(tail) = upload.unread.pop_if(|tail| tail.source.is_none()) {
            upload.read.push(tail.copy);
        }

        let bytes_max = host.image.remote_config().extent_bytes;
        if self.store.in_progress() < REQUESTS_MAX
            && self.buffered_bytes < BUFFERED_EXTENTS_MAX * bytes_max
            && let Some(tail) = upload.unread.last_mut()
            && let Some(source) = tail.source.take()
        {
            if tail.needs_key && tail.copy.piece_key.is_empty() {
                let mut key = Seed::default();
                self.random.fill_bytes(&mut key.0);
                tail.copy.piece_key = Bytes::copy_from_slice(&key.0);
            }

            let generation = host.image.bucket().generation;
            let object =
                ObjectId { generation, version: upload.number, leader_epoch: 0, nonce: self.random.next_u64() };
            let job = PieceJob { source, bytes_max, now_ms: host.now.wall.0, object, key: tail.copy.piece_key.clone() };
            upload.job = Some(host.replicas.submit_job(Job::ReadPiece(Box::new(job)), host.out));
        }
    }
}
