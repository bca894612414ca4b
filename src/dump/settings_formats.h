/*
 * settings_formats.h - the reader of each format of settings.h. It gets valid UTF-8, whose lines end in LF.
 */
#ifndef CORACLE_DUMP_SETTINGS_FORMATS_H
#define CORACLE_DUMP_SETTINGS_FORMATS_H

#include "dump/settings_output.h"

bool settings_read_dotenv(const char *text, struct settings_output *out);
bool settings_read_properties(const char *text, struct settings_output *out);
bool settings_read_json(const char *text, struct settings_output *out);
bool settings_read_yaml(const char *text, struct settings_output *out);

#endif
