package edgegateway

import (
	"context"
	"iter"
	"math"
	"strings"

	"edgegateway/schema"
)

// Listing holds all entries of a list or a query, for "list, then watch".
type Listing struct {
	Entries []Entry
	// Revision is the revision of the oldest page. A watch from Revision + 1 misses nothing, but can repeat a change
	// that a later page already contained.
	Revision int64
}

// entryPage is a response to List or Query.
type entryPage interface {
	GetEntries() []*schema.Entry
	GetNextPageToken() string
	GetRevision() int64
}

// pager requests the page with this token; an empty token means the first page.
type pager func(token string) (entryPage, error)

func (fetch pager) entries() iter.Seq2[Entry, error] {
	return pages(entryOf, func(token string) ([]*schema.Entry, string, error) {
		page, err := fetch(token)
		if err != nil {
			return nil, "", err
		}
		return page.GetEntries(), page.GetNextPageToken(), nil
	})
}

func (fetch pager) listing() (Listing, error) {
	listing := Listing{Revision: math.MaxInt64}
	for token := ""; ; {
		page, err := fetch(token)
		if err != nil {
			return Listing{}, err
		}
		listing.Revision = min(listing.Revision, page.GetRevision())
		for _, message := range page.GetEntries() {
			listing.Entries = append(listing.Entries, entryOf(message))
		}
		if token = page.GetNextPageToken(); token == "" {
			return listing, nil
		}
	}
}

// List returns all keys with this prefix, in order.
func (client *Client) List(ctx context.Context, prefix string, options ...ReadOption) iter.Seq2[Entry, error] {
	return client.list(ctx, prefix, false, options).entries()
}

// ListKeys is like List, without values.
func (client *Client) ListKeys(ctx context.Context, prefix string, options ...ReadOption) iter.Seq2[Entry, error] {
	return client.list(ctx, prefix, true, options).entries()
}

// ListAll is like List, and also returns the revision after which a watch continues: WatchFrom(ctx,
// listing.Revision+1, prefix).
func (client *Client) ListAll(ctx context.Context, prefix string, options ...ReadOption) (Listing, error) {
	return client.list(ctx, prefix, false, options).listing()
}

// ListAllKeys is like ListAll, without values.
func (client *Client) ListAllKeys(ctx context.Context, prefix string, options ...ReadOption) (Listing, error) {
	return client.list(ctx, prefix, true, options).listing()
}

func (client *Client) list(ctx context.Context, prefix string, keysOnly bool, options []ReadOption) pager {
	request := &schema.ListRequest{Range: rangeOf(prefix), Freshness: freshness(options), KeysOnly: optional(keysOnly)}
	return func(token string) (entryPage, error) {
		request.PageToken = optional(token)
		return read(ctx, client.calls, (*gateway).List, request)
	}
}

// Query describes the entries to find.
type Query struct {
	Prefix string
	// Where filters the entries. The zero value matches all.
	Where Filter
	// Sort lists the labels to sort by. A leading "-" selects descending order.
	Sort []string
	// MinRevision is the revision of a write that the result must include.
	MinRevision int64
	PageSize    int32
}

// Query finds entries by their labels.
func (client *Client) Query(ctx context.Context, query Query) iter.Seq2[Entry, error] {
	return client.query(ctx, query).entries()
}

// QueryAll is like Query, and also returns the revision after which a watch continues.
func (client *Client) QueryAll(ctx context.Context, query Query) (Listing, error) {
	return client.query(ctx, query).listing()
}

func (client *Client) query(ctx context.Context, query Query) pager {
	request := &schema.QueryRequest{
		Range: rangeOf(query.Prefix), Filter: query.Where.message,
		MinRevision: optional(query.MinRevision), PageSize: optional(query.PageSize),
	}
	for _, label := range query.Sort {
		name, isDescending := strings.CutPrefix(label, "-")
		request.Sort = append(request.Sort, &schema.SortKey{Label: &name, Descending: &isDescending})
	}
	return func(token string) (entryPage, error) {
		if query.Where.err != nil {
			return nil, query.Where.err
		}
		request.PageToken = optional(token)
		return read(ctx, client.calls, (*gateway).Query, request)
	}
}

// pages yields the items of each page, and requests the next page as long as there is a token for it.
func pages[Message, Item any](item func(Message) Item, fetch func(string) ([]Message, string, error)) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for token := ""; ; {
			messages, next, err := fetch(token)
			if err != nil {
				var zero Item
				yield(zero, err)
				return
			}
			for _, message := range messages {
				if !yield(item(message), nil) {
					return
				}
			}
			if token = next; token == "" {
				return
			}
		}
	}
}

func rangeOf(prefix string) *schema.KeyRange {
	return &schema.KeyRange{Range: &schema.KeyRange_Prefix{Prefix: prefix}}
}
