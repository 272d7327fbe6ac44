//! Objects: contents of any size, sent and read in pieces that go on after a cut.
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
use crate::gateways::Line;
use crate::schema::download_response::Part;
use crate::schema::{
    ChunkReceipt, DownloadRequest, PutChunksRequest, PutChunksResponse, ReadManyRequest, StorageAddress,
};
use crate::tasks::{Polled, Source};
use crate::watches::Follower;

const CHUNK_BYTES: u64 = 1 << 20;
const SILENCE: Duration = Duration::from_secs(15); // for the entry, with which a download starts
const COMMIT_BYTES_PER_S: f64 = 20e6; // a gateway may have to read all of it once more

pub(crate) async fn upload(calls: &Calls, object: Object, mut source: impl AsyncRead + Unpin) -> Result<Entry> {
    let mut sender = ChunkSender::new(calls);
    if sender.attempts.needs_probe() {
        calls.read(ReadManyRequest::default()).await?; // a small call leaves a frozen gateway
    }
    let mut request = object.0;
    let mut whole = Sha256::new();
    loop {
        let mut chunk = Vec::new();
        (&mut source).take(CHUNK_BYTES).read_to_end(&mut chunk).await?;
        if chunk.is_empty() {
            break;
        }
        whole.update(&chunk);
        request.chunks.push(sender.send(chunk).await?);
    }
    request.sha256 = Some(whole.finalize().to_vec());
    let size: f64 = request.chunks.iter().map(|chunk| chunk.size() as f64).sum();
    let work = Duration::from_secs_f64(size.max(0.0) / COMMIT_BYTES_PER_S);
    Ok(calls.change_since(request, Instant::now(), work).await?.entry.unwrap_or_default().into())
}

/// Sends one chunk after the other. After a cut, only the one without a receipt goes again.
struct ChunkSender {
    attempts: Attempts,
    exchange: Option<Exchange>,
}

/// Receipts come once the first chunk was sent.
struct Exchange {
    line: Line,
    chunks: mpsc::Sender<PutChunksRequest>,
    unsent: Option<mpsc::Receiver<PutChunksRequest>>,
    receipts: Option<Streaming<PutChunksResponse>>,
}

impl ChunkSender {
    fn new(calls: &Calls) -> Self {
        Self { attempts: calls.attempts(), exchange: None }
    }

    async fn send(&mut self, data: Vec<u8>) -> Result<ChunkReceipt> {
        self.attempts.restart(Duration::ZERO); // however long the source took
        loop {
            let mut exchange = match self.exchange.take() {
                Some(open) => open,
                None => Exchange::new(self.attempts.begin().await?),
            };
            let wait = self.attempts.transfer();
            let sent = timeout(wait, exchange.send(data.clone())).await;
            match sent.unwrap_or_else(|_| Err(exchange.line.silent(wait))) {
                Ok(receipt) => {
                    self.exchange = Some(exchange);
                    return Ok(receipt);
                }
                Err(error) => self.attempts.failed(error, true).await?,
            }
        }
    }
}

impl Exchange {
    fn new(line: Line) -> Self {
        let (chunks, unsent) = mpsc::channel(1);
        Self { line, chunks, unsent: Some(unsent), receipts: None }
    }

    async fn send(&mut self, data: Vec<u8>) -> Result<ChunkReceipt> {
        let ended = || Error::new(Kind::Unknown, "the gateway ended the upload");
        let is_sent = self.chunks.send(PutChunksRequest { data: Some(data) }).await.is_ok();
        if let Some(unsent) = self.unsent.take() {
            self.receipts = Some(self.line.exchange(ReceiverStream::new(unsent)).await?);
        }
        let receipts = self.receipts.as_mut().ok_or_else(ended)?;
        let answer = receipts.message().await?; // where it was not sent, it says why
        answer.filter(|_| is_sent).and_then(|one| one.receipt).ok_or_else(ended)
    }
}

/// One version of an object or a value, in order. After a cut it goes on where it was.
struct Contents {
    attempts: Attempts,
    request: DownloadRequest,
    stream: Option<Follower<DownloadRequest>>,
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

    /// The entry, then data. None at the end.
    async fn receive(&mut self) -> Result<Option<Part>> {
        self.attempts.restart(Duration::ZERO); // the caller's time does not count
        loop {
            let stream = match &mut self.stream {
                Some(stream) => stream,
                None => self.stream.insert(Follower::new(self.attempts.begin().await?, self.request.clone())),
            };
            let wait = if self.has_entry { self.attempts.transfer() } else { self.attempts.patience(SILENCE) };
            match stream.next(wait).await {
                Ok(response) => {
                    let part = response.and_then(|response| response.part);
                    match &part {
                        Some(Part::Data(data)) => {
                            self.request.offset = self.request.offset.map(|offset| offset + data.len() as i64);
                        }
                        // Every retry starts with the entry, which is no progress.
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
    let mut whole = Sha256::new();
    let mut entry = Entry::from(crate::schema::Entry::default());
    while let Some(part) = contents.receive().await? {
        match part {
            Part::Entry(message) => entry = message.into(),
            Part::Data(data) => {
                whole.update(&data);
                target.write_all(&data).await?;
            }
        }
    }
    target.flush().await?;
    let found = whole.finalize();
    match &entry.sha256 {
        Some(expected) if expected[..] != found[..] => {
            Err(Error::new(Kind::Damaged, format!("{key} came damaged: its SHA-256 is {found:x}")))
        }
        _ => Ok(entry),
    }
}

/// Into a file, which is there as a whole at the end.
pub(crate) async fn download_file(calls: &Calls, key: &str, revision: Option<i64>, path: &Path) -> Result<Entry> {
    let name = path.file_name().ok_or_else(|| Error::new(Kind::File, format!("{}: is no file", path.display())))?;
    let partial = Partial(path.with_file_name(format!(".{}.{:x}.part", name.display(), rand::random::<u64>())));
    let mut file = tokio::fs::File::create_new(&partial.0).await?;
    let entry = download(calls, key, revision, &mut file).await?;
    tokio::fs::rename(&partial.0, path).await?;
    Ok(entry)
}

/// Deleted where it is still there.
struct Partial(PathBuf);

impl Drop for Partial {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0); // as a rule it has its name by then
    }
}

/// One version of an object, open for reading. Whoever writes the key meanwhile changes nothing in it.
pub struct File {
    pub entry: Entry,
    calls: Arc<Calls>,
    at: u64,
    held: Vec<u8>, // from `begin` on
    begin: usize,
    contents: Option<Polled<Contents>>, // from behind `held` on
}

impl File {
    pub(crate) async fn open(calls: &Arc<Calls>, key: &str) -> Result<Self> {
        let mut contents = Contents::new(calls, key, None, 0);
        let Some(Part::Entry(entry)) = contents.receive().await? else {
            return Err(Error::new(Kind::Damaged, format!("{key}: the gateway did not say what it is")));
        };
        let calls = calls.clone();
        let contents = Some(Polled::new(contents));
        Ok(Self { entry: entry.into(), calls, at: 0, held: Vec::new(), begin: 0, contents })
    }
}

impl AsyncRead for File {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let file = self.get_mut();
        while file.begin == file.held.len() {
            if file.at >= file.entry.size {
                return Poll::Ready(Ok(()));
            }
            let contents = file.contents.get_or_insert_with(|| {
                Polled::new(Contents::new(&file.calls, &file.entry.key, Some(file.entry.revision), file.at))
            });
            match ready!(contents.poll(context))? {
                Some(Part::Data(data)) => (file.held, file.begin) = (data, 0),
                Some(Part::Entry(_)) => {}
                None => return Poll::Ready(Err(std::io::ErrorKind::UnexpectedEof.into())),
            }
        }
        let size = buffer.remaining().min(file.held.len() - file.begin);
        buffer.put_slice(&file.held[file.begin..file.begin + size]);
        file.begin += size;
        file.at += size as u64;
        Poll::Ready(Ok(()))
    }
}

impl AsyncSeek for File {
    fn start_seek(self: Pin<&mut Self>, position: SeekFrom) -> std::io::Result<()> {
        let file = self.get_mut();
        let target = match position {
            SeekFrom::Start(offset) => Some(offset),
            SeekFrom::Current(offset) => file.at.checked_add_signed(offset),
            SeekFrom::End(offset) => file.entry.size.checked_add_signed(offset),
        };
        let target = target.ok_or(std::io::ErrorKind::InvalidInput)?;
        if target != file.at {
            (file.at, file.held, file.begin) = (target, Vec::new(), 0);
            file.contents = None;
        }
        Ok(())
    }

    fn poll_complete(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<std::io::Result<u64>> {
        Poll::Ready(Ok(self.at))
    }
}
