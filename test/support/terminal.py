"""Runs a command on a pseudo-terminal. SlowRun slows it down with SIGSTOP and SIGCONT, so that even a short operation takes long."""

import fcntl
import itertools
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import time

from support import cluster as e2e

SHORT_PAUSE_S = 0.04
LONG_PAUSE_S = 0.35  # longer than PROGRESS_DELAY, so an operation shows a bar if it is paused even once


def run_until_bar(arguments, is_wanted, what, **named):
    """Returns a SlowRun that has shown a wanted bar. `arguments` is called before each run. On a fast machine, an operation may
    end within a few pauses, so every other run has long ones."""
    pauses = itertools.cycle((SHORT_PAUSE_S, LONG_PAUSE_S))

    def attempt():
        run = SlowRun(*arguments(), pause_s=next(pauses), **named)
        return run if any(map(is_wanted, run.bars())) else None

    return e2e.wait_until(attempt, what)


class SlowRun:
    """`shown` has what the command wrote to stdout and stderr. Once that contains `until`, or after `seconds`, the command
    gets `typed` and runs at full speed."""

    def __init__(self, *arguments, until, typed=b"", columns=80, term="xterm", pipe=False, seconds=e2e.WAIT_S, pause_s=SHORT_PAUSE_S):
        self.reader, writer = os.pipe() if pipe else pty.openpty()
        if not pipe:
            fcntl.ioctl(writer, termios.TIOCSWINSZ, struct.pack("4H", 24, columns, 0, 0))
        process = subprocess.Popen(
            [e2e.BINARY, *map(str, arguments)],
            env={**e2e.clean_environment(), "TERM": term},
            stdin=subprocess.DEVNULL,
            stdout=writer,
            stderr=writer,
            start_new_session=True,
            preexec_fn=None if pipe else lambda: fcntl.ioctl(1, termios.TIOCSCTTY, 0),
        )
        os.close(writer)
        self.shown = ""
        try:
            end = time.monotonic() + seconds
            while until not in self.shown and process.poll() is None and time.monotonic() < end:
                os.killpg(process.pid, signal.SIGSTOP)  # a drill's worker, too
                time.sleep(pause_s)
                self.read(0)
                if typed and until in self.shown:
                    os.write(self.reader, typed)
                os.killpg(process.pid, signal.SIGCONT)
                time.sleep(0.001)
            while self.read(e2e.WAIT_S):
                continue
            self.exit_code = process.wait(e2e.WAIT_S)
        finally:
            process.kill()
            process.wait()
            os.close(self.reader)

    def read(self, seconds):
        try:
            data = os.read(self.reader, 1 << 20) if select.select([self.reader], [], [], seconds)[0] else b""
        except OSError:  # the terminal was closed
            return False
        self.shown += data.decode()
        return bool(data)

    def bars(self):
        return [piece.split("\x1b[K")[0] for piece in self.shown.split("\r") if "\x1b[K" in piece[1:]]

    def screen(self):
        """Returns the text that stays on the terminal."""
        lines = []
        for written in self.shown.split("\n"):
            line = ""
            for piece in written.split("\r"):
                text, erases, rest = piece.partition("\x1b[K")
                line = text + rest if erases else text + line[len(text) :]
            lines.append(line)
        return "\n".join(lines)


class FullScreen:
    """Runs a command that draws with src/cli/screen.h, until the test ends."""

    ENTER, LEAVE = "\x1b[?1049h", "\x1b[?1049l"

    def __init__(self, test, *arguments):
        self.keyboard, self.device = pty.openpty()
        test.addCleanup(os.close, self.keyboard)
        test.addCleanup(os.close, self.device)
        self.resize(80)
        self.initial_modes, self.written = termios.tcgetattr(self.device), b""
        self.process = subprocess.Popen(
            [e2e.BINARY_CHECKED, *arguments],
            env={**e2e.clean_environment(), "TERM": "xterm"},
            stdin=self.device,
            stdout=self.device,
            stderr=self.device,
            start_new_session=True,
            preexec_fn=lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0),
        )
        test.addCleanup(self.process.wait)
        test.addCleanup(self.process.kill)

    def resize(self, columns, lines=24):
        fcntl.ioctl(self.device, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))

    def type(self, keys):
        os.write(self.keyboard, keys.encode())

    def output(self):
        while select.select([self.keyboard], [], [], 0)[0]:
            self.written += os.read(self.keyboard, 1 << 16)
        return self.written.decode(errors="replace")

    def screen(self):
        """Returns the text of the last frame."""
        frame = self.output().rpartition("\x1b[1H")[2]
        return re.sub(r"\x1b\[\d*[mK]", "", re.sub(r"\x1b\[\d+H", "\n", frame))

    def wait_for(self, pattern):
        """Returns the screen once it matches."""
        try:
            return e2e.wait_until(lambda: re.search(pattern, self.screen(), re.S), f"{pattern!r} on the screen").string
        except e2e.TimedOut as error:
            raise e2e.TimedOut(f"{error}; it shows\n{self.screen()}") from None

    def is_restored(self):
        output = self.output()
        return output.rfind(self.LEAVE) > output.rfind(self.ENTER) and termios.tcgetattr(self.device) == self.initial_modes
