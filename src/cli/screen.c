#include "cli/screen.h"

#include <stdlib.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include "os/file.h"

/* xterm's modes: 1049 is the alternate screen, 25 shows the cursor, and 7 wraps long lines. */
#define ENTER_SEQUENCE "\033[?1049h\033[?25l\033[?7l"
#define LEAVE_SEQUENCE "\033[?7h\033[?25h\033[?1049l"
#define BEGIN_LINE_FORMAT "\033[%dH" SCREEN_NORMAL "\033[K"
/* For a terminal that reports no size, such as a serial line. */
#define DEFAULT_COLUMNS 80
#define DEFAULT_LINES 24

static struct termios saved_modes;

bool screen_is_available(void)
{
    const char *kind = getenv("TERM");
    if (kind != NULL && strcmp(kind, "dumb") == 0) return false;
    return isatty(STDOUT_FILENO) && tcgetpgrp(STDIN_FILENO) == getpgrp();
}

struct screen_size screen_measure(void)
{
    struct winsize size = {0};
    ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    return (struct screen_size){size.ws_col > 0 ? size.ws_col : DEFAULT_COLUMNS,
                                size.ws_row > 0 ? size.ws_row : DEFAULT_LINES};
}

void screen_enter(void)
{
    tcdrain(STDIN_FILENO); /* in the background, this waits for `fg`, so that the shell's modes aren't saved */
    tcgetattr(STDIN_FILENO, &saved_modes);

    struct termios modes = saved_modes;
    modes.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    modes.c_cc[VMIN] = modes.c_cc[VTIME] = 0;
    modes.c_cc[VQUIT] = _POSIX_VDISABLE;
    tcsetattr(STDIN_FILENO, TCSANOW, &modes);
    os_write_all(STDOUT_FILENO, bytes_of_string(ENTER_SEQUENCE));
}

void screen_leave(void)
{
    os_write_all(STDOUT_FILENO, bytes_of_string(LEAVE_SEQUENCE));
    tcsetattr(STDIN_FILENO, TCSANOW, &saved_modes);
}

void screen_draw(const char *lines, const char *footer)
{
    struct buffer out = {0};
    int last = screen_measure().lines;
    for (int line = 1; line < last; line++) {
        int size = (int)strcspn(lines, "\n");
        buffer_append_format(&out, BEGIN_LINE_FORMAT "%.*s", line, size, lines);
        lines += size + (lines[size] == '\n');
    }
    buffer_append_format(&out, BEGIN_LINE_FORMAT SCREEN_DIM "%s" SCREEN_NORMAL, last, footer);
    os_write_all(STDOUT_FILENO, buffer_bytes(&out));
    buffer_free(&out);
}

static int screen_read_byte(void)
{
    uint8_t byte;
    return read(STDIN_FILENO, &byte, 1) == 1 ? byte : SCREEN_NO_KEY;
}

int screen_read_key(void)
{
    int key = screen_read_byte();
    if (key != SCREEN_ESCAPE) return key;
    key = screen_read_byte();
    if (key != '[' && key != 'O') return SCREEN_ESCAPE;

    /* Skip the parameters of a control sequence (ECMA-48 §5.4). */
    key = screen_read_byte();
    while (key >= ' ' && key < '@') key = screen_read_byte();
    return key >= 'A' && key <= 'D' ? SCREEN_UP + (key - 'A') : SCREEN_NO_KEY;
}
