#include "base/shell_word.h"

#include "base/utf8.h"

bool shell_is_plain(const char *text, const char *others)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-:,@+=";
    while (*text != '\0' && (strchr(plain, *text) != NULL || strchr(others, *text) != NULL)) text++;
    return *text == '\0';
}

/* The controls U+0080 to U+009F are valid UTF-8, but can't be shown. */
static bool is_printable_utf8(const char *text)
{
    for (const char *at = text; (at = strchr(at, '\xc2')) != NULL; at++) {
        if ((uint8_t)at[1] < 0xa0) return false;
    }
    return utf8_valid(bytes_of_string(text));
}

void shell_append_word(struct buffer *out, const char *text)
{
    if (text[0] != '\0' && shell_is_plain(text, "")) {
        buffer_append_string(out, text);
        return;
    }

    /* The fish shell interprets backslashes inside single quotes. So a backslash, like a single quote, is escaped
       outside the quotes. A newline stays as it is, since $(…) would drop it. */
    bool is_utf8 = is_printable_utf8(text);
    buffer_append_byte(out, '\'');
    for (const uint8_t *at = (const uint8_t *)text; *at != '\0'; at++) {
        if (*at == '\'' || *at == '\\') {
            buffer_append_format(out, "'\\%c'", *at);
        } else if ((*at < ' ' && *at != '\n') || *at == 0x7f || (*at >= 0x80 && !is_utf8)) {
            buffer_append_format(out, "'\"$(printf '\\%03o')\"'", *at);
        } else {
            buffer_append_byte(out, *at);
        }
    }
    buffer_append_byte(out, '\'');
}

struct shell_word shell_word_of(const char *text)
{
    struct shell_word word = {"'…'"};
    struct buffer quoted = {0};
    shell_append_word(&quoted, text);
    if (quoted.size < sizeof word.text) memcpy(word.text, buffer_string(&quoted), quoted.size + 1);
    buffer_free(&quoted);
    return word;
}
