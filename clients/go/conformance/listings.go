package main

import (
	"context"
	"maps"

	"edgegateway"
)

func init() { maps.Copy(steps, listingSteps) }

// listingSteps are the steps for "list, then watch".
var listingSteps = map[string]action{
	"list_all": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return summary(test.client.ListAll(ctx, args.text("prefix")))
	},
	"query_all": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return summary(test.client.QueryAll(ctx, queryOf(args)))
	},
	"watch_after": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return test.client.WatchFrom(ctx, args["listing"].(arguments).number("revision")+1, args.text("prefix"))
	},
}

func summary(listing edgegateway.Listing, err error) (any, error) {
	return arguments{"count": len(listing.Entries), "revision": listing.Revision}, err
}

func queryOf(args arguments) edgegateway.Query {
	where := filterOf(args["where"].(map[string]any))
	query := edgegateway.Query{Prefix: args.text("prefix"), Where: where, MinRevision: args.number("min_revision")}
	if args["sort"] != nil {
		query.Sort = args.texts("sort")
	}
	if size := args.optional("page_size"); size != nil {
		query.PageSize = int32(*size)
	}
	return query
}
