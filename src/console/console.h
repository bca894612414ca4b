/*
 * console.h - the embedded files: those of the web console, and the description of the REST API. The console is static
 * HTML, CSS and JavaScript; the page fetches its data from the public API.
 */
#ifndef CORACLE_CONSOLE_CONSOLE_H
#define CORACLE_CONSOLE_CONSOLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct console_file {
    const char *name; /* such as "index.html"; NULL at the end of the list */
    const char *content_type;
    const uint8_t *data; /* compressed with gzip */
    size_t size;
    size_t plain_bytes; /* the size before compression */
};
extern const struct console_file console_files[];
extern const struct console_file console_openapi; /* docs/openapi.yaml */

/* Writes the file's plain_bytes to `out`. Returns false if zlib couldn't allocate its state. */
bool console_decompress(const struct console_file *file, uint8_t *out);

#endif
