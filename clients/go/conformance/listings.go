package main

import (
	"context"
	"maps"

	"edgegateway"
)

func init() { maps.Copy(steps, listingSteps) }

// listingSteps are those of "list, then watch".
var listingSteps = map[string]action{
	"list_all": func(running *testCase, ctx context.Context, words arguments) (any, error) {
		return summary(running.client.ListAll(ctx, words.text("prefix")))
	},
	"query_all": func(running *testCase, ctx context.Context, words arguments) (any, error) {
		return summary(running.client.QueryAll(ctx, queryOf(words)))
	},
	"watch_after": func(running *testCase, ctx context.Context, words arguments) (any, error) {
		return running.client.WatchFrom(ctx, words["listing"].(arguments).number("revision")+1, words.text("prefix"))
	},
}

func summary(listing edgegateway.Listing, err error) (any, error) {
	return arguments{"count": len(listing.Entries), "revision": listing.Revision}, err
}

func queryOf(words arguments) edgegateway.Query {
	where := filterOf(words["where"].(map[string]any))
	query := edgegateway.Query{Prefix: words.text("prefix"), Where: where, MinRevision: words.number("min_revision")}
	if words["sort"] != nil {
		query.Sort = words.texts("sort")
	}
	if size := words.optional("page_size"); size != nil {
		query.PageSize = int32(*size)
	}
	return query
}
