//! Objects: content of any size, transferred in chunks. A transfer resumes after a lost connection.
use std::io::SeekFrom;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use sha2::{Digest, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncSeek, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::attempts::Attempts;
use crate::calls::Calls;
use crate::entries::{Entry, Object};
use crate::errors::{Error, Kind, Result};
use crate::gateways::Connection;
use crate::schema::download_response::Part;
use crate::schema::{
    ChunkReceipt, DownloadRequest, PutChunksRequest, PutChunksResponse, ReadManyRequest, StorageAddress,
};
use crate::tasks::{Polled, Source};
use crate::watches::ResponseStream;

const CHUNK_BYTES: u64 = 1 << 20;
const ENTRY_TIMEOUT: Duration = Duration::from_secs(15); // for the entry, which is the first message of a download
const COMMIT_BYTES_PER_S: f64 = 20e6; // on commit, a gateway may have to read the whole content again

pub(crate) async fn upload(calls: &Calls, object: Object, mut source: impl AsyncRead + Unpin) -> Result<Entry> {
    let mut sender = ChunkSender::new(calls, object.0.key());
    if sender.attempts.needs_probe() {
        calls.read(ReadManyRequest::default()).await?; // a small request triggers failover from a frozen gateway
    }
    let mut request = object.0;
    let mut hasher = Sha256::new();
    loop {
        let mut chunk = Vec::new();
        (&mut source).take(CHUNK_BYTES).read_to_end(&mut chunk).await?;
        if chunk.is_empty() {
            break;
        }
        hasher.update(&chunk);
        request.chunks.push(sender.send(chunk).await?);
    }
    request.sha256 = Some(hasher.finalize().to_vec());
    let size: f64 = request.chunks.iter().map(|chunk| chunk.size() as f64).sum();
    let processing_time = Duration::from_secs_f64(size.max(0.0) / COMMIT_BYTES_PER_S);
    Ok(calls.change_since(request, Instant::now(), processing_time).await?.entry.unwrap_or_default().into())
}

/// Sends chunks one at a time. After a lost connection, it resends only the chunk that has no receipt.
struct ChunkSender {
    key: String,
    attempts: Attempts,
    stream: Option<UploadStream>,
}

/// One PutChunks call. The stream of receipts is opened when the first chunk is sent.
struct UploadStream {
    connection: Connection,
    chunks: mpsc::Sender<PutChunksRequest>,
    unsent: Option<mpsc::Receiver<PutChunksRequest>>,
    receipts: Option<Streaming<PutChunksResponse>>,
}

impl ChunkSender {
    fn new(calls: &Calls, key: &str) -> Self {
        Self { key: key.to_owned(), attempts: calls.attempts(), stream: None }
    }

    async fn send(&mut self, data: Vec<u8>) -> Result<ChunkReceipt> {
        self.attempts.restart(Duration::ZERO); // the time spent reading the source does not count
        loop {
            let mut stream = match self.stream.take() {
                Some(open) => open,
                None => {
                    let connection = self.attempts.begin().await?;
                    UploadStream::new(self.attempts.gateway().upload_connection(connection))
                }
            };
            let wait = self.attempts.start_chunk_wait();
            let sent = tokio::select! {
                sent = timeout(wait, stream.send(&self.key, data.clone())) => sent,
                error = self.attempts.gateway().frozen() => Ok(Err(error)),
            };
            match sent.unwrap_or_else(|_| Err(stream.connection.timeout_error(wait))) {
                Ok(receipt) => {
                    self.stream = Some(stream);
                    return Ok(receipt);
                }
                Err(error) => self.attempts.failed(error, true).await?,
            }
        }
    }
}

impl UploadStream {
    fn new(connection: Connection) -> Self {
        let (chunks, unsent) = mpsc::channel(1);
        Self { connection, chunks, unsent: Some(unsent), receipts: None }
    }

    async fn send(&mut self, key: &str, data: Vec<u8>) -> Result<ChunkReceipt> {
        let ended = || Error::new(Kind::Unknown, "the gateway ended the upload");
        let is_sent = self.chunks.send(PutChunksRequest { data: Some(data) }).await.is_ok();
        if let Some(unsent) = self.unsent.take() {
            self.receipts = Some(self.connection.put_chunks(key, ReceiverStream::new(unsent)).await?);
        }
        let receipts = self.receipts.as_mut().ok_or_else(ended)?;
        let response = receipts.message().await?; // if the chunk was not sent, this returns the reason
        response.filter(|_| is_sent).and_then(|response| response.receipt).ok_or_else(ended)
    }
}

/// Streams one version of an object or a value. After a lost connection, it resumes at the current offset.
struct Contents {
    attempts: Attempts,
    request: DownloadRequest,
    stream: Option<ResponseStream<DownloadRequest>>,
    has_entry: bool,
}

impl Contents {
    fn new(calls: &Calls, key: &str, revision: Option<i64>, offset: u64) -> Self {
        let address = StorageAddress { key: Some(key.to_owned()), revision };
        let request = DownloadRequest { address: Some(address), offset: Some(offset as i64), length: None };
        Self { attempts: calls.attempts(), request, stream: None, has_entry: false }
    }
}

impl Source for Contents {
    type Message = Option<Part>;

    /// Returns the entry first, then the data, and None at the end.
    async fn receive(&mut self) -> Result<Option<Part>> {
        self.attempts.restart(Duration::ZERO); // the caller's time does not count
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(ResponseStream::new(self.attempts.begin().await?, self.request.clone())),
            };
            let wait = if self.has_entry {
                self.attempts.start_chunk_wait()
            } else {
                self.attempts.start_response_wait(ENTRY_TIMEOUT)
            };
            match stream.next(wait).await {
                Ok(response) => {
                    let part = response.and_then(|response| response.part);
                    match &part {
                        Some(Part::Data(data)) => {
                            self.request.offset = self.request.offset.map(|offset| offset + data.len() as i64);
                        }
                        // Every retry starts with the entry, which does not count as progress.
                        Some(Part::Entry(_)) if self.has_entry => continue,
                        Some(Part::Entry(entry)) => {
                            (self.request.address, self.has_entry) = (entry.address.clone(), true)
                        }
                        None => {}
                    }
                    return Ok(part);
                }
                Err(error) => {
                    self.stream = None;
                    self.attempts.failed(error, true).await?;
                }
            }
        }
    }
}

pub(crate) async fn download(
    calls: &Calls,
    key: &str,
    revision: Option<i64>,
    target: &mut (impl AsyncWrite + Unpin),
) -> Result<Entry> {
    let mut contents = Contents::new(calls, key, revision, 0);
    let mut hasher = Sha256::new();
    let mut entry = Entry::from(crate::schema::Entry::default());
    while let Some(part) = contents.receive().await? {
        match part {
            Part::Entry(message) => entry = message.into(),
            Part::Data(data) => {
                hasher.update(&data);
                target.write_all(&data).await?;
            }
        }
    }
    target.flush().await?;
    let digest = hasher.finalize();
    match &entry.sha256 {
        Some(expected) if expected[..] != digest[..] => {
            let found: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
            Err(Error::new(Kind::Damaged, format!("{key} was corrupted in transfer: found SHA-256 {found}")))
        }
        _ => Ok(entry),
    }
}

/// Downloads into a file, which appears only once it is complete.
pub(crate) async fn download_file(calls: &Calls, key: &str, revision: Option<i64>, path: &Path) -> Result<Entry> {
    let name =
        path.file_name().ok_or_else(|| Error::new(Kind::File, format!("{}: not a file name", path.display())))?;
    let partial = PartialFile(path.with_file_name(format!(".{}.{:x}.part", name.display(), rand::random::<u64>())));
    let mut file = tokio::fs::File::create_new(&partial.0).await?;
    let entry = download(calls, key, revision, &mut file).await?;
    tokio::fs::rename(&partial.0, path).await?;
    Ok(entry)
}

/// A temporary file that is deleted on drop, if it still exists.
struct PartialFile(PathBuf);

impl Drop for PartialFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0); // normally it has been renamed by now
    }
}

/// One version of an object, open for reading. Later writes to the key do not affect it.
pub struct File {
    pub entry: Entry,
    calls: Arc<Calls>,
    position: u64,
    buffered: Vec<u8>, // unread from `buffer_start` onwards
    buffer_start: usize,
    contents: Option<Polled<Contents>>, // the data that follows `buffered`
}

impl File {
    pub(crate) async fn open(calls: &Arc<Calls>, key: &str) -> Result<Self> {
        let mut contents = Contents::new(calls, key, None, 0);
        let Some(Part::Entry(entry)) = contents.receive().await? else {
            return Err(Error::new(Kind::Damaged, format!("{key}: the download did not start with the entry")));
        };
        let calls = calls.clone();
        let contents = Some(Polled::new(contents));
        Ok(Self { entry: entry.into(), calls, position: 0, buffered: Vec::new(), buffer_start: 0, contents })
    }
}

impl AsyncRead for File {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let file = self.get_mut();
        while file.buffer_start == file.buffered.len() {
            if file.position >= file.entry.size {
                return Poll::Ready(Ok(()));
            }
            let contents = file.contents.get_or_insert_with(|| {
                Polled::new(Contents::new(&file.calls, &file.entry.key, Some(file.entry.revision), file.position))
            });
            match ready!(contents.poll(context))? {
                Some(Part::Data(data)) => (file.buffered, file.buffer_start) = (data, 0),
                Some(Part::Entry(_)) => {}
                None => return Poll::Ready(Err(std::io::ErrorKind::UnexpectedEof.into())),
            }
        }
        let size = buffer.remaining().min(file.buffered.len() - file.buffer_start);
        buffer.put_slice(&file.buffered[file.buffer_start..file.buffer_start + size]);
        file.buffer_start += size;
        file.position += size as u64;
        Poll::Ready(Ok(()))
    }
}

impl AsyncSeek for File {
    fn start_seek(self: Pin<&mut Self>, position: SeekFrom) -> std::io::Result<()> {
        let file = self.get_mut();
        let target = match position {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(offset) => file.position.checked_add_signed(offset),
            SeekFrom::End(offset) => file.entry.size.checked_add_signed(offset),
        };
        let target = target.ok_or(std::io::ErrorKind::InvalidInput)?;
        if target != file.position {
            (file.position, file.buffered, file.buffer_start) = (target, Vec::new(), 0);
            file.contents = None;
        }
        Ok(())
    }

    fn poll_complete(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<u64>> {
        Poll::Ready(Ok(self.position))
    }
}
