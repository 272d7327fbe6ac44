/* A client for the store that the gateways of a site share, for C and languages that can call C. See README.md.
 *
 * Strings are UTF-8 and NUL-terminated. Any number of threads can share a client. The caller owns every string that a
 * function returns, and frees it with eg_free. */
#ifndef EDGE_GATEWAY_H
#define EDGE_GATEWAY_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct eg_client eg_client;

/* The outcome of a call. */
typedef enum {
  EG_OK = 0,
  EG_INVALID = 1,     /* the request is invalid */
  EG_NOT_FOUND = 2,   /* there is no such key, version or lease */
  EG_CHANGED = 3,     /* another client has changed the key in the meantime */
  EG_DENIED = 4,      /* the application is not permitted to do this, or the secret is wrong */
  EG_FULL = 5,        /* a quota or rate limit was exceeded, or the disk is full */
  EG_UNAVAILABLE = 6, /* no gateway responded in time; the request had no effect */
  EG_UNKNOWN = 7,     /* the outcome is unknown: the request may have been applied */
  EG_COMPACTED = 8,   /* the revision from which a watch starts is no longer retained */
  EG_DAMAGED = 9,     /* the content was corrupted in transfer */
  EG_FILE = 10        /* a local file cannot be read or written */
} eg_status;

/* Creates a client, which connects on first use. `options` is JSON, in which only "addresses" is required:
 * {"addresses": ["10.0.0.11:7410"], "application": "mes", "secret": "…", "authority": "authority.pem",
 *  "timeout_s": 30} */
eg_status eg_open(const char *options, eg_client **client, char **error);

/* Closes the client and ends its watches and leases. No other call on it may be in progress, and none may follow. */
void eg_close(eg_client *client);

/* Reads the value of a key. Free the value with eg_free_value. `revision` can be NULL. */
eg_status eg_read(eg_client *client, const char *key, uint8_t **value, size_t *size, int64_t *revision, char **error);

/* Writes a value. `revision` receives the revision of the write; it can be NULL. */
eg_status eg_write(eg_client *client, const char *key, const uint8_t *value, size_t size, int64_t *revision, char **error);

/* Makes any other call. README.md lists each `name` and its `arguments`. `answer` receives the result as JSON. */
eg_status eg_call(eg_client *client, const char *name, const char *arguments, char **answer, char **error);

/* Both functions accept NULL.
 *
 * If a function above does not return EG_OK, its `error` receives a JSON object with the keys text, field, found and
 * expected. Pass NULL as `error` if you do not need it. */
void eg_free(char *text);
void eg_free_value(uint8_t *value, size_t size);

#ifdef __cplusplus
}
#endif
#endif
