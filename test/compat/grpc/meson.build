grpc_server = executable('grpc_server', 'server/server.c', dependencies: http_dep)
grpc_client = executable('grpc_client', 'client/client.c', dependencies: http_dep)
