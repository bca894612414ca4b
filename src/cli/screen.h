/*
 * screen.h - the full-screen mode of the terminal on stdin and stdout: the alternate screen, and single keys.
 *
 * It handles no signals. The caller must leave the mode before the process exits or is suspended.
 */
#ifndef CORACLE_CLI_SCREEN_H
#define CORACLE_CLI_SCREEN_H

#include "base/bytes.h"

#define SCREEN_BOLD "\033[1m"
#define SCREEN_DIM "\033[2m"
#define SCREEN_REVERSE "\033[7m"
#define SCREEN_NORMAL "\033[m"

/* Other keys are reported as their ASCII code. */
enum screen_key { SCREEN_NO_KEY = 0, SCREEN_ESCAPE = 27, SCREEN_UP = 256, SCREEN_DOWN, SCREEN_RIGHT, SCREEN_LEFT };

struct screen_size {
    int columns, lines;
};

/* Returns true if stdin and stdout are terminals, TERM isn't "dumb", and the process is in the foreground. */
bool screen_is_available(void);
/* Returns the size of stdout, or 80 by 24 if it has none. */
struct screen_size screen_measure(void);

void screen_enter(void);
void screen_leave(void);
/* Replaces the screen with `lines`, which aren't sanitized, and shows `footer` in the last line. What doesn't fit is
   cut off. */
void screen_draw(const char *lines, const char *footer);
/* Returns the next key, or SCREEN_NO_KEY. Doesn't wait. */
int screen_read_key(void);

#endif
