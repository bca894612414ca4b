/*
 * console.h - the embedded files of the web console. They are static HTML, CSS and JavaScript; the page fetches its
 * data from the public API.
 */
#ifndef CORACLE_CONSOLE_CONSOLE_H
#define CORACLE_CONSOLE_CONSOLE_H

#include <stddef.h>
#include <stdint.h>

struct console_file {
    const char *name; /* such as "index.html"; NULL at the end of the list */
    const char *content_type;
    const uint8_t *data; /* compressed with gzip */
    size_t size;
};
extern const struct console_file console_files[];

#endif
