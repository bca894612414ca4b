/*
 * own_directory.h - gives a test binary a temporary working directory.
 */
#ifndef CORACLE_TEST_UNIT_NODE_OWN_DIRECTORY_H
#define CORACLE_TEST_UNIT_NODE_OWN_DIRECTORY_H

/* Setup and teardown of the test group. */
int own_directory_enter(void **state);
int own_directory_leave(void **state);

/* Writes a file in the directory, and replaces an existing one. */
void own_directory_write(const char *name, const char *text);

#endif
