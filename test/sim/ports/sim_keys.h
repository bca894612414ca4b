/*
 * sim_keys.h - simulates the port to signatures (port/crypto.h). A simulated public key contains the private one, and a
 * signature is a hash of the key and the text. So it shows which key signed which text, but anybody can make it.
 */
#ifndef CORACLE_SIM_PORTS_SIM_KEYS_H
#define CORACLE_SIM_PORTS_SIM_KEYS_H

#include "port/crypto.h"

extern const struct keys sim_keys;

#endif
