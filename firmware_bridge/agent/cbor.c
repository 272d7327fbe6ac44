#include "cbor.h"

#include <string.h>

enum { NUMBER, NEGATIVE, BYTES, TEXT, LIST, MAP, TAG, SIMPLE, INDEFINITE = 31, BREAK = 0xFF, DEPTH_MAX = 8 };

static bool read_head(edge_in *in, uint8_t *major_type, uint8_t *info, uint64_t *size) {
    if (in->at == NULL || in->at >= in->end) return false;
    uint8_t first = *in->at++;
    *major_type = first >> 5;
    *info = first & 31;
    *size = *info;
    if (*info < 24 || *info == INDEFINITE) return true;
    if (*info > 27) return false;
    size_t octets = (size_t)1 << (*info - 24);
    if ((size_t)(in->end - in->at) < octets) return false;
    *size = 0;
    while (octets--) *size = *size << 8 | *in->at++;
    return true;
}

static bool skip(edge_in *in, int depth) {
    uint8_t major_type, info;
    uint64_t size;
    if (depth == 0 || !read_head(in, &major_type, &info, &size)) return false;
    if (major_type == SIMPLE) return info != INDEFINITE;
    if (major_type < BYTES) return info != INDEFINITE;
    if (info == INDEFINITE) {
        if (major_type == TAG) return false;
        while (in->at < in->end && *in->at != BREAK) {
            if (!skip(in, depth - 1)) return false;
        }
        return in->at < in->end && in->at++ != NULL;
    }
    if (major_type <= TEXT) {
        if (size > (uint64_t)(in->end - in->at)) return false;
        in->at += size;
        return true;
    }
    if (major_type == TAG) return skip(in, depth - 1);
    if (size > (uint64_t)(in->end - in->at)) return false; /* each item needs at least one byte */
    for (uint64_t remaining = major_type == MAP ? 2 * size : size; remaining; remaining--) {
        if (!skip(in, depth - 1)) return false;
    }
    return true;
}

bool edge_find(edge_in map, const char *key, edge_in *value) {
    uint8_t major_type, info;
    uint64_t size;
    if (!read_head(&map, &major_type, &info, &size) || major_type != MAP) return false;
    for (; info == INDEFINITE || size; size--) {
        if (map.at >= map.end || (info == INDEFINITE && *map.at == BREAK)) return false;
        const char *text;
        size_t length;
        bool is_match = edge_read_text(map, &text, &length) && length == strlen(key) && !memcmp(text, key, length);
        if (!skip(&map, DEPTH_MAX)) return false;
        if (is_match) {
            *value = map;
            return map.at < map.end;
        }
        if (!skip(&map, DEPTH_MAX)) return false;
    }
    return false;
}

bool edge_read_number(edge_in in, uint32_t *result) {
    uint8_t major_type, info;
    uint64_t size;
    if (!read_head(&in, &major_type, &info, &size) || major_type != NUMBER || info == INDEFINITE || size > UINT32_MAX) return false;
    *result = (uint32_t)size;
    return true;
}

bool edge_find_number(edge_in map, const char *key, uint32_t *result) {
    edge_in value;
    return edge_find(map, key, &value) && edge_read_number(value, result);
}

bool edge_find_optional_number(edge_in map, const char *key, uint32_t *result) {
    edge_in value;
    return !edge_find(map, key, &value) || edge_read_number(value, result);
}

bool edge_read_text(edge_in in, const char **text, size_t *size) {
    uint8_t major_type, info;
    uint64_t length;
    if (!read_head(&in, &major_type, &info, &length) || (major_type != TEXT && major_type != BYTES) || info == INDEFINITE)
        return false;
    if (length > (uint64_t)(in.end - in.at)) return false;
    *text = (const char *)in.at;
    *size = (size_t)length;
    return true;
}

bool edge_find_text(edge_in map, const char *key, const char **text, size_t *size) {
    edge_in value;
    return edge_find(map, key, &value) && edge_read_text(value, text, size);
}

static float half_to_float(uint16_t bits) {
    int exponent = bits >> 10 & 31;
    float result = (float)(bits & 1023);
    if (exponent) result += 1024.0f;
    for (int shift = exponent ? exponent - 25 : -24; shift; shift += shift < 0 ? 1 : -1) result *= shift < 0 ? 0.5f : 2.0f;
    return bits & 0x8000 ? -result : result;
}

bool edge_read_value(edge_in in, edge_value *result) {
    uint8_t major_type, info;
    uint64_t size;
    if (!read_head(&in, &major_type, &info, &size) || info == INDEFINITE) return false;
    if (major_type == NUMBER || major_type == NEGATIVE) {
        if (size > INT32_MAX) return false;
        result->type = EDGE_INT;
        result->is.whole = major_type == NUMBER ? (int32_t)size : -1 - (int32_t)size;
        return true;
    }
    if (major_type != SIMPLE) return false;
    if (info == 20 || info == 21) {
        result->type = EDGE_BOOL;
        result->is.flag = info == 21;
        return true;
    }
    result->type = EDGE_FLOAT;
    if (info == 25) {
        if ((size >> 10 & 31) == 31) return false; /* infinity or NaN */
        result->is.real = half_to_float((uint16_t)size);
    } else if (info == 26) {
        uint32_t bits = (uint32_t)size;
        memcpy(&result->is.real, &bits, sizeof bits);
    } else if (info == 27) {
        double wide;
        memcpy(&wide, &size, sizeof size);
        result->is.real = (float)wide;
    } else {
        return false;
    }
    return result->is.real - result->is.real == 0.0f; /* false for infinity and NaN */
}

static void put(edge_out *out, const void *data, size_t size) {
    if (out->is_full || (size_t)(out->end - out->at) < size) {
        out->is_full = true;
        return;
    }
    memcpy(out->at, data, size);
    out->at += size;
}

static void write_head(edge_out *out, uint8_t major_type, uint64_t size) {
    uint8_t head[9];
    size_t octets = size < 24 ? 0 : size <= UINT8_MAX ? 1 : size <= UINT16_MAX ? 2 : size <= UINT32_MAX ? 4 : 8;
    static const uint8_t info[] = {0, 24, 25, 0, 26, 0, 0, 0, 27};
    head[0] = (uint8_t)(major_type << 5 | (octets ? info[octets] : size));
    for (size_t remaining = octets; remaining; remaining--, size >>= 8) head[remaining] = (uint8_t)size;
    put(out, head, 1 + octets);
}

void edge_write_map(edge_out *out) { put(out, "\xBF", 1); }
void edge_write_list(edge_out *out) { put(out, "\x9F", 1); }
void edge_write_end(edge_out *out) { put(out, "\xFF", 1); }
void edge_write_nothing(edge_out *out) { put(out, "\xF6", 1); }
void edge_write_text(edge_out *out, const char *text) { edge_write_text_of(out, text, strlen(text)); }

void edge_write_number(edge_out *out, int64_t number) {
    write_head(out, number < 0 ? NEGATIVE : NUMBER, number < 0 ? (uint64_t)(-1 - number) : (uint64_t)number);
}

void edge_write_whole(edge_out *out, uint32_t number) { write_head(out, NUMBER, number); }

void edge_write_text_of(edge_out *out, const char *text, size_t size) {
    write_head(out, TEXT, size);
    put(out, text, size);
}

void edge_write_bytes(edge_out *out, const uint8_t *bytes, size_t size) {
    write_head(out, BYTES, size);
    put(out, bytes, size);
}

void edge_write_value(edge_out *out, const edge_value *value) {
    if (value->type == EDGE_INT) {
        edge_write_number(out, value->is.whole);
    } else if (value->type == EDGE_BOOL) {
        put(out, value->is.flag ? "\xF5" : "\xF4", 1);
    } else {
        uint8_t octets[5] = {0xFA};
        uint32_t bits;
        memcpy(&bits, &value->is.real, sizeof bits);
        for (int i = 4; i; i--, bits >>= 8) octets[i] = (uint8_t)bits;
        put(out, octets, sizeof octets);
    }
}
