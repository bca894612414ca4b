/*
 * sim_failure_class.h - the classes of failures, by what a user would suffer.
 *
 * The class belongs to the check that failed, so it describes the first symptom. The bug behind it may be worse.
 */
#ifndef CORACLE_SIM_CHECKS_SIM_FAILURE_CLASS_H
#define CORACLE_SIM_CHECKS_SIM_FAILURE_CLASS_H

enum sim_failure_class {
    SIM_FAILURE_DATA,     /* data is lost or at risk, or a client got a wrong result */
    SIM_FAILURE_SECURITY, /* somebody got access without a credential or a permission */
    SIM_FAILURE_OUTAGE,   /* a cluster or a member doesn't serve */
    SIM_FAILURE_LESSER,   /* wrong advice, slowness, or a bug in the simulator itself */
    SIM_FAILURE_CLASS_COUNT,
};

static inline const char *sim_failure_class_name(enum sim_failure_class failure_class)
{
    return (const char *const[]){"data", "security", "outage", "lesser"}[failure_class];
}

#endif
