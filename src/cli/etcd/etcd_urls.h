/*
 * etcd_urls.h - the URLs in etcd's flags.
 */
#ifndef CORACLE_CLI_ETCD_ETCD_URLS_H
#define CORACLE_CLI_ETCD_ETCD_URLS_H

#include "cli/etcd/etcd_given.h"
#include "node/join.h"

bool etcd_has_https(const struct member_urls *urls);
void etcd_add_flag_url(struct etcd_given *given, enum etcd_flag_number flag, struct bytes text,
                       struct member_urls *out);
void etcd_add_flag_urls(struct etcd_given *given, enum etcd_flag_number flag, const char *otherwise,
                        struct member_urls *out);

#endif
