/*
 * json.h - the JSON gateway. Clients call etcd's methods with a POST of JSON under /v3/. codec/transcode.h
 * converts the messages.
 *
 * If the body isn't JSON of the request's type, or if the method fails, the answer is {"error","code","message"}, with
 * the HTTP status that corresponds to gRPC's code.
 */
#ifndef CORACLE_API_ETCD_JSON_H
#define CORACLE_API_ETCD_JSON_H

#include "api/etcd/etcd.h"

/* Only for paths of the gateway (etcd_is_json_path). */
enum api_wait etcd_json_begin(struct api_call *call, const struct http1_request *request);

/* Answers with the error's text from base/error.h, in the gateway's form. */
void etcd_json_reject(struct api_call *call, enum error error);

#endif
