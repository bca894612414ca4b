#include "os/text_file.h"

#include <unistd.h>

#include "os/file.h"

#define BYTE_ORDER_MARK bytes_of_string("\xef\xbb\xbf")

bool text_file_read(const char *path, int open_flags, size_t bytes_max, struct buffer *out)
{
    buffer_clear(out);
    bool good =
        path == NULL ? os_read_all(STDIN_FILENO, bytes_max, out) : os_file_read(path, open_flags, bytes_max, out);
    text_file_normalize(out);
    return good;
}

void text_file_normalize(struct buffer *text)
{
    size_t size = 0;
    for (size_t at = bytes_has_prefix(buffer_bytes(text), BYTE_ORDER_MARK) ? BYTE_ORDER_MARK.size : 0; at < text->size;
         at++) {
        bool ends_line = text->data[at] == '\r' && at + 1 < text->size && text->data[at + 1] == '\n';
        if (!ends_line) text->data[size++] = text->data[at];
    }
    buffer_truncate(text, size);
}

struct bytes text_file_first_line(struct bytes text)
{
    size_t size = 0;
    while (size < text.size && text.data[size] != '\n' && text.data[size] != '\r') size++;
    return bytes_of(text.data, size);
}

struct bytes text_file_only_line(struct bytes text)
{
    struct bytes line = text;
    if (bytes_has_prefix(line, BYTE_ORDER_MARK))
        line = bytes_of(line.data + BYTE_ORDER_MARK.size, line.size - BYTE_ORDER_MARK.size);
    if (line.size > 0 && line.data[line.size - 1] == '\n') line.size--;
    if (line.size > 0 && line.data[line.size - 1] == '\r') line.size--;
    return line.size > 0 && memchr(line.data, '\n', line.size) != NULL ? text : line;
}
