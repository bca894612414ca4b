/*
 * json.h - the JSON gateway: etcd's methods as POST requests with JSON bodies under /v3/. codec/transcode.h converts
 * the messages.
 *
 * If the body isn't valid JSON for the request's type, or if the method fails, the response is {"code","message"}, with
 * the HTTP status that corresponds to the gRPC code.
 */
#ifndef CORACLE_API_ETCD_JSON_H
#define CORACLE_API_ETCD_JSON_H

#include "api/etcd/etcd.h"

/* Only for paths of the gateway (etcd_is_json_path). */
enum api_wait etcd_json_begin(struct api_call *call, const struct http1_request *request);

/* Responds with the error's text from base/error.h, in the gateway's format. */
void etcd_json_reject(struct api_call *call, enum error error);

#endif
