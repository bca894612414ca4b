wire_echo = executable('wire_echo', 'wire/echo/echo.c', dependencies: codec_dep)
