package edgegateway

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"edgegateway/schema"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"
)

const (
	chunkBytes    = 1 << 20
	objectKeyMax  = 1024
	objectSilence = 15 * time.Second   // for the entry, with which a download starts
	commitPerByte = time.Second / 20e6 // a gateway may have to read all of it once more
)

// Object is what an upload makes.
type Object struct {
	Key string
	// ContentType such as image/png.
	ContentType string
	Labels      Labels
	// IfRevision as in Write.
	IfRevision *int64
	// KeepFor: it is deleted after this time. 0: it stays.
	KeepFor time.Duration
	// LockFor: nobody can delete or replace it before. 0: everybody who may write can.
	LockFor time.Duration
}

func upload(ctx context.Context, client *calls, object Object, source io.Reader) (Entry, error) {
	labels, err := labelsTo(object.Labels)
	if err != nil {
		return Entry{}, err
	}
	sender := &chunkSender{key: object.Key, tried: newAttempts(client.site, client.timeout, false)}
	defer sender.close()
	if sender.tried.needsProbe() { // a small call leaves a frozen gateway
		if _, err := read(ctx, client, (*gateway).ReadMany, &schema.ReadManyRequest{}); err != nil {
			return Entry{}, err
		}
	}
	request := &schema.CommitRequest{
		Key: &object.Key, ContentType: optional(object.ContentType), Labels: labels, IfRevision: object.IfRevision,
		KeepFor: durationTo(object.KeepFor), LockFor: durationTo(object.LockFor),
	}
	var work time.Duration
	whole, chunk := sha256.New(), make([]byte, chunkBytes)
	for {
		size, err := io.ReadFull(source, chunk)
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return Entry{}, err
		}
		if size > 0 {
			whole.Write(chunk[:size])
			work += time.Duration(size) * commitPerByte
			receipt, err := sender.send(ctx, chunk[:size])
			if err != nil {
				return Entry{}, err
			}
			request.Chunks = append(request.Chunks, receipt)
		}
		if err != nil {
			break
		}
	}
	request.Sha256 = whole.Sum(nil)
	answer, err := changeSince(ctx, client, (*gateway).Commit, request, time.Now(), work)
	if err != nil {
		return Entry{}, err
	}
	return entryOf(answer.Entry), nil
}

// chunkSender sends one chunk after the other. After a cut, only the one without a receipt goes again.
type chunkSender struct {
	key    string
	tried  *attempts
	stream grpc.BidiStreamingClient[schema.PutChunksRequest, schema.PutChunksResponse] // nil while there is none
	asked  *gateway
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (sender *chunkSender) send(ctx context.Context, data []byte) (*schema.ChunkReceipt, error) {
	sender.tried.restart(0) // however long the source took
	for {
		if sender.stream == nil {
			asked, authorized, err := sender.tried.begin(ctx)
			if err != nil {
				return nil, err
			}
			// With the key, a site that may not store it refuses the first chunk. The commit refuses a longer one.
			if len(sender.key) <= objectKeyMax {
				authorized = metadata.AppendToOutgoingContext(authorized, "object-key-bin", sender.key)
			}
			sender.asked = asked
			sender.ctx, sender.cancel = context.WithCancelCause(authorized)
		}
		receipt, err := sender.exchange(data)
		if err == nil {
			return receipt, nil
		}
		err = explained(sender.ctx, err)
		sender.close()
		if err := sender.tried.failed(ctx, err, true); err != nil {
			return nil, err
		}
	}
}

func (sender *chunkSender) exchange(data []byte) (_ *schema.ChunkReceipt, err error) {
	defer cancelAfter(sender.tried.transfer(), sender.asked.address, sender.cancel).Stop()
	if sender.stream == nil {
		if sender.stream, err = sender.asked.PutChunks(sender.ctx); err != nil {
			return nil, err
		}
	}
	if err := sender.stream.Send(&schema.PutChunksRequest{Data: data}); err != nil && err != io.EOF { // then Recv says why
		return nil, err
	}
	answer, err := sender.stream.Recv()
	return answer.GetReceipt(), err
}

func (sender *chunkSender) close() {
	if sender.cancel != nil {
		sender.cancel(nil)
	}
	sender.stream, sender.cancel = nil, nil
}

// contents are the bytes of one version of an object, in order. After a cut they go on where they were.
type contents struct {
	ctx     context.Context
	tried   *attempts
	request *schema.DownloadRequest
	heard   *stream[schema.DownloadResponse] // nil while there is none
	entry   *Entry                           // once it has come
}

func openContents(ctx context.Context, client *calls, key string, revision *int64, offset int64, length *int64) *contents {
	return &contents{
		ctx: ctx, tried: newAttempts(client.site, client.timeout, false),
		request: &schema.DownloadRequest{
			Address: &schema.StorageAddress{Key: &key, Revision: revision}, Offset: &offset, Length: length,
		},
	}
}

// next part, or nil for the entry, which comes first; io.EOF at the end.
func (found *contents) next() ([]byte, error) {
	found.tried.restart(0) // the caller's time does not count
	for {
		if found.entry != nil && found.request.Length != nil && *found.request.Length == 0 {
			return nil, io.EOF
		}
		if found.heard == nil {
			asked, ctx, err := found.tried.begin(found.ctx)
			if err != nil {
				return nil, err
			}
			found.heard = follow(ctx, asked, found.request, (*gateway).Download)
		}
		var wait time.Duration
		if found.entry == nil {
			wait = found.tried.patience(objectSilence)
		} else {
			wait = found.tried.transfer()
		}
		response, err := found.heard.next(wait)
		if err == io.EOF {
			return nil, err
		}
		if err != nil {
			found.close()
			if err := found.tried.failed(found.ctx, err, true); err != nil {
				return nil, err
			}
			continue
		}
		if data, isData := response.Part.(*schema.DownloadResponse_Data); isData {
			*found.request.Offset += int64(len(data.Data))
			if found.request.Length != nil {
				*found.request.Length -= int64(len(data.Data))
			}
			return data.Data, nil
		}
		if found.entry == nil { // every retry starts with the entry too, which is no progress
			entry := entryOf(response.GetEntry())
			found.entry = &entry
			found.request.Address.Revision = &entry.Revision
			return nil, nil
		}
	}
}

func (found *contents) close() {
	if found.heard != nil {
		found.heard.close()
		found.heard = nil
	}
}

func download(ctx context.Context, client *calls, key string, revision *int64, target io.Writer) (Entry, error) {
	found := openContents(ctx, client, key, revision, 0, nil)
	defer found.close()
	whole := sha256.New()
	for {
		part, err := found.next()
		if err == io.EOF {
			break
		}
		if err == nil {
			whole.Write(part)
			_, err = target.Write(part)
		}
		if err != nil {
			return Entry{}, err
		}
	}
	entry := *found.entry
	if sum := whole.Sum(nil); entry.IsObject && !bytes.Equal(sum, entry.SHA256) {
		return entry, failure(Damaged, "%s came damaged: found SHA-256 %x, expected %x", key, sum, entry.SHA256)
	}
	return entry, nil
}

// downloadFile makes a file that is there as a whole at the end.
func downloadFile(ctx context.Context, client *calls, key string, revision *int64, path string) (entry Entry, err error) {
	partial, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.part")
	if err != nil {
		return Entry{}, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(partial.Name()))
		}
	}()
	entry, err = download(ctx, client, key, revision, partial)
	if err == nil {
		err = partial.Chmod(0o644)
	}
	if closing := partial.Close(); err == nil {
		err = closing
	}
	if err == nil {
		err = os.Rename(partial.Name(), path)
	}
	return entry, err
}

// File is one version of an object, open for reading. Whoever writes the key meanwhile changes nothing in it.
type File struct {
	Entry Entry

	ctx    context.Context
	client *calls
	at     int64
	found  *contents // at this position; nil while there are none
	held   []byte    // of what came
}

func openFile(ctx context.Context, client *calls, key string, revision *int64) (*File, error) {
	found := openContents(ctx, client, key, revision, 0, nil)
	if _, err := found.next(); err != nil {
		found.close()
		return nil, err
	}
	return &File{Entry: *found.entry, ctx: ctx, client: client, found: found}, nil
}

// Read as any io.Reader.
func (file *File) Read(buffer []byte) (int, error) {
	if len(buffer) == 0 {
		return 0, nil
	}
	if file.at >= file.Entry.Size {
		return 0, io.EOF
	}
	if file.found == nil {
		file.found = openContents(file.ctx, file.client, file.Entry.Key, Revision(file.Entry.Revision), file.at, nil)
	}
	for len(file.held) == 0 {
		part, err := file.found.next()
		if err != nil {
			return 0, err
		}
		file.held = part
	}
	size := copy(buffer, file.held)
	file.held = file.held[size:]
	file.at += int64(size)
	return size, nil
}

// Seek as any io.Seeker.
func (file *File) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += file.at
	case io.SeekEnd:
		offset += file.Entry.Size
	}
	if offset < 0 {
		return file.at, failure(Invalid, "offset: found %d, expected 0 or more", offset)
	}
	if offset != file.at {
		file.at = offset
		return offset, file.Close()
	}
	return offset, nil
}

// Close what is open at the gateway.
func (file *File) Close() error {
	if file.found != nil {
		file.found.close()
	}
	file.found, file.held = nil, nil
	return nil
}

func durationTo(span time.Duration) *durationpb.Duration {
	if span == 0 {
		return nil
	}
	return durationpb.New(span)
}
