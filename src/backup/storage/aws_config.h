/*
 * aws_config.h - the settings that AWS's tools share: environment variables, and a profile in the files `config` and
 * `credentials` ("AWS SDKs and Tools Reference Guide").
 *
 * AWS_PROFILE selects the profile; the default is `default`. AWS_CONFIG_FILE and AWS_SHARED_CREDENTIALS_FILE override
 * the files in ~/.aws. An environment variable takes precedence over the profile, and an empty value counts as unset.
 */
#ifndef CORACLE_BACKUP_STORAGE_AWS_CONFIG_H
#define CORACLE_BACKUP_STORAGE_AWS_CONFIG_H

#include "base/arena.h"
#include "base/bytes.h"
#include "base/error.h"

#define AWS_FILE_BYTES_MAX (1u << 20)
#define AWS_REGION_BYTES 64u
#define AWS_URL_BYTES 1024u

enum aws_file { AWS_FILE_CONFIG = 1, AWS_FILE_CREDENTIALS = 2, AWS_FILE_ANY = 3 };

/* The parsed AWS files. Strings that the functions below return are valid until aws_config_free. */
struct aws_config {
    const char *profile;
    struct aws_setting *settings; /* in reverse order of appearance */
    uint64_t files_hash;          /* a hash of the files' content, to detect changes */
    struct arena arena;
};

/* Reads the config and credentials files. A missing file counts as empty. Returns ERR_CONFIG if a file exists but can't
   be read, the selected profile doesn't exist, or that profile has a malformed line. The caller frees `out`, also after
   an error. */
enum error aws_config_load(struct aws_config *out, char *text);
void aws_config_free(struct aws_config *config);

/* Parses one file, and adds its settings to `config`. Returns the line number of the first malformed line in the
   selected profile's section, or 0 if there is none. */
unsigned aws_config_parse(struct aws_config *config, enum aws_file file, struct bytes content);

/* Looks up a setting of the selected profile in `files`. Returns NULL if it isn't set. A nested setting has a name like
   "s3.addressing_style". */
const char *aws_config_get(const struct aws_config *config, enum aws_file files, const char *name);
/* Returns the value of the environment variable if it is set, or else the profile's setting `name`, or else NULL. */
const char *aws_config_resolve(const struct aws_config *config, const char *variable, const char *name);
/* Returns the value of an environment variable, or NULL if it is empty or not set. */
const char *aws_variable(const char *name);

bool aws_is_region_name(const char *name);
/* Writes the configured region, or "us-east-1". Returns ERR_CONFIG if it isn't a valid region name. */
enum error aws_config_region(const struct aws_config *config, char out[static AWS_REGION_BYTES], char *text);

/* An http or https URL, without user information or fragment. */
struct aws_url {
    bool is_https;
    char host[256]; /* an IPv6 address is in brackets */
    char port[8];   /* such as ":9000"; "" for the scheme's default */
    char path[512]; /* "" or begins with '/'; includes the query */
};
bool aws_url_parse(const char *url, struct aws_url *out);
/* Formats the URL. Returns `out`. */
const char *aws_url_format(const struct aws_url *url, char out[static AWS_URL_BYTES]);

enum aws_service { AWS_SERVICE_S3, AWS_SERVICE_STS };
/* Returns the service's configured endpoint in `out`, or else Amazon's endpoint for the region, in the variant that
   AWS_USE_FIPS_ENDPOINT and AWS_USE_DUALSTACK_ENDPOINT or the profile select. The URL's path has no query, needs no
   escapes, and doesn't end with '/'. Sets *is_custom if an endpoint is configured; `is_custom` may be NULL. */
enum error aws_config_endpoint(const struct aws_config *config, enum aws_service service, struct aws_url *out,
                               bool *is_custom, char *text);

/* Appends the content of a file of at most AWS_FILE_BYTES_MAX. Never blocks on a FIFO. Returns false and sets `errno`
   on failure. */
bool aws_read_file(const char *path, struct buffer *out);

#endif
