package edgegateway

import "edgegateway/schema"

// Filter is a condition on entries, such as Label("line").Is(3). Combine filters with All, Any and Not.
type Filter struct {
	message *schema.Filter
	err     error
}

// Label is the name of a label to compare, or one of "@key", "@size", "@content_type" and "@written_at".
type Label string

// Is matches if the label equals value. Numbers are compared by value: 3 equals 3.0.
func (name Label) Is(value any) Filter {
	return name.compare(schema.Comparison_COMPARISON_EQUAL, value)
}

// Below matches if the label is less than value.
func (name Label) Below(value any) Filter {
	return name.compare(schema.Comparison_COMPARISON_LESS, value)
}

// AtMost matches if the label is less than or equal to value.
func (name Label) AtMost(value any) Filter {
	return name.compare(schema.Comparison_COMPARISON_LESS_OR_EQUAL, value)
}

// Above matches if the label is greater than value.
func (name Label) Above(value any) Filter {
	return name.compare(schema.Comparison_COMPARISON_GREATER, value)
}

// AtLeast matches if the label is greater than or equal to value.
func (name Label) AtLeast(value any) Filter {
	return name.compare(schema.Comparison_COMPARISON_GREATER_OR_EQUAL, value)
}

// BeginsWith matches if the label is a string that starts with text.
func (name Label) BeginsWith(text string) Filter {
	return name.compare(schema.Comparison_COMPARISON_PREFIX, text)
}

// Exists matches if the label is present, with any value.
func (name Label) Exists() Filter { return name.compare(schema.Comparison_COMPARISON_EXISTS, nil) }

func (name Label) compare(comparison schema.Comparison, value any) Filter {
	text := string(name)
	condition := &schema.LabelCondition{Label: &text, Comparison: &comparison}
	var err error
	if comparison != schema.Comparison_COMPARISON_EXISTS {
		condition.Value, err = labelTo(text, value)
	}
	return Filter{&schema.Filter{Kind: &schema.Filter_Label{Label: condition}}, err}
}

// All matches if all of the filters match.
func All(filters ...Filter) Filter {
	joined, err := join(filters)
	return Filter{&schema.Filter{Kind: &schema.Filter_All{All: joined}}, err}
}

// Any matches if at least one of the filters matches.
func Any(filters ...Filter) Filter {
	joined, err := join(filters)
	return Filter{&schema.Filter{Kind: &schema.Filter_Any{Any: joined}}, err}
}

// Not matches if filter does not.
func Not(filter Filter) Filter {
	return Filter{&schema.Filter{Kind: &schema.Filter_Not{Not: filter.message}}, filter.err}
}

func join(filters []Filter) (*schema.Filters, error) {
	joined := &schema.Filters{}
	for _, filter := range filters {
		if filter.err != nil {
			return nil, filter.err
		}
		joined.Filters = append(joined.Filters, filter.message)
	}
	return joined, nil
}
