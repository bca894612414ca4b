/*
 * etcd_members.h - finds the members that a stopped etcd member knows of. Source: etcd's etcdserver/api/membership.
 *
 * The database's bucket `members` maps each ID, in hexadecimal, to JSON such as {"peerURLs": […], "name": "etcd-1"}.
 * Later changes are only in the WAL, as raftpb.ConfChange entries with the same JSON.
 */
#ifndef CORACLE_BACKUP_ETCD_IMPORT_ETCD_MEMBERS_H
#define CORACLE_BACKUP_ETCD_IMPORT_ETCD_MEMBERS_H

#include "etcd_files/etcd_wal.h"
#include "replog/configuration/configuration.h"

/* Sets only the members' IDs, names and peer URLs. A name is "" if the database doesn't have it yet. Returns
   ERR_CORRUPT_FILE or ERR_BAD_VERSION, or ERR_TOO_LARGE if there are more than MEMBERS_MAX, described in `text`. */
enum error etcd_members_read(struct bytes database, const struct etcd_wal *wal, struct configuration *out,
                             char text[static ERROR_TEXT_BYTES]);

#endif
