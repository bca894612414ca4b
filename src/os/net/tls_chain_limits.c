#include "os/net/tls_chain_limits.h"

#include "os/net/tls_settings.h"

#define CERTIFICATES_MAX (2 * OS_TLS_CHAIN_DEPTH_MAX) /* some clients also send CAs that their chain doesn't need */
/* A verification takes time in proportion to the exponent's length. The usual exponent, 65,537, has three bytes. */
#define RSA_EXPONENT_BYTES_MAX 5u

/* Object identifiers in DER. An arc is the common prefix of several. */
#define OID_EC_PUBLIC_KEY "\x2a\x86\x48\xce\x3d\x02\x01"           /* 1.2.840.10045.2.1 */
#define OID_ARC_EDDSA "\x2b\x65"                                   /* 1.3.101 */
#define OID_ARC_NIST_SIGNATURES "\x60\x86\x48\x01\x65\x03\x04\x03" /* 2.16.840.1.101.3.4.3, such as ML-DSA */
#define OID_ARC_RSA "\x2a\x86\x48\x86\xf7\x0d\x01\x01"             /* 1.2.840.113549.1.1 */
#define OID_CRL_DISTRIBUTION_POINTS "\x55\x1d\x1f"                 /* 2.5.29.31 */

/* The sizes of the length fields in a Certificate message. */
#define CONTEXT_LENGTH_BYTES 1u
#define EXTENSIONS_LENGTH_BYTES 2u
#define CERTIFICATE_LENGTH_BYTES 3u /* also of their list */

enum der_tag {
    DER_BOOLEAN = 1,
    DER_INTEGER = 2,
    DER_BITS = 3,
    DER_OCTETS = 4,
    DER_OID = 6,
    DER_SEQUENCE = 0x30,
    DER_ISSUER_UNIQUE_ID = 0x81,
    DER_SUBJECT_UNIQUE_ID = 0x82,
    DER_FIELD = 0xa0, /* the context-specific field [0] */
    DER_EXTENSIONS = 0xa3,
};
/* With this bit, the rest of a length's first byte counts its further bytes. A count of 0 means "indefinite" (X.690
   §8.1.3). */
#define DER_LONG_LENGTH 0x80u

/* Reads a big-endian length, and returns that many bytes. */
static struct reader read_vector(struct reader *reader, unsigned length_bytes)
{
    size_t size = 0;
    while (length_bytes-- > 0) size = size << 8 | reader_u8(reader);
    return reader_of(reader_bytes(reader, size));
}

static bool der_is_next(const struct reader *reader, uint8_t tag)
{
    return !reader->failed && reader_left(reader) > 0 && *reader->at == tag;
}

/* Returns the content of the next element. Another tag or an indefinite length fails the reader, and all that it
   returns from then on is empty. So OpenSSL, which accepts BER, can't see other fields than we do. */
static struct reader der_read(struct reader *reader, uint8_t tag)
{
    uint8_t found = reader_u8(reader), length = reader_u8(reader);
    reader->failed |= found != tag || length == DER_LONG_LENGTH;
    if (reader->failed) return (struct reader){.failed = true};
    return length < DER_LONG_LENGTH ? reader_of(reader_bytes(reader, length))
                                    : read_vector(reader, length - DER_LONG_LENGTH);
}

static bool oid_has_prefix(struct reader oid, const char *prefix)
{
    return bytes_has_prefix(bytes_of(oid.at, reader_left(&oid)), bytes_of_string(prefix));
}

static bool is_cheap_key(struct reader info)
{
    struct reader algorithm = der_read(&info, DER_SEQUENCE), oid = der_read(&algorithm, DER_OID);
    if (oid_has_prefix(oid, OID_EC_PUBLIC_KEY)) return der_is_next(&algorithm, DER_OID); /* named curve */
    if (oid_has_prefix(oid, OID_ARC_EDDSA) || oid_has_prefix(oid, OID_ARC_NIST_SIGNATURES))
        return reader_left(&algorithm) == 0; /* no parameters */
    if (!oid_has_prefix(oid, OID_ARC_RSA)) return false;

    struct reader bits = der_read(&info, DER_BITS);
    reader_u8(&bits); /* the number of unused bits */
    struct reader key = der_read(&bits, DER_SEQUENCE);
    der_read(&key, DER_INTEGER); /* OpenSSL limits the modulus */
    struct reader exponent = der_read(&key, DER_INTEGER);
    return !key.failed && reader_left(&exponent) <= RSA_EXPONENT_BYTES_MAX;
}

/* OpenSSL copies the issuer's name for each CRL distribution point that is relative to it, which takes quadratic time
   and memory. RFC 5280 §4.2.1.13 advises CAs against such names. */
static bool has_only_full_names(struct reader value)
{
    struct reader points = der_read(&value, DER_SEQUENCE);
    while (reader_left(&points) > 0) {
        struct reader point = der_read(&points, DER_SEQUENCE), name = der_read(&point, DER_FIELD);
        if (!der_is_next(&name, DER_FIELD)) return false;
    }
    return !value.failed;
}

static bool are_cheap_extensions(struct reader field)
{
    struct reader list = der_read(&field, DER_SEQUENCE);
    while (reader_left(&list) > 0) {
        struct reader extension = der_read(&list, DER_SEQUENCE), oid = der_read(&extension, DER_OID);
        if (der_is_next(&extension, DER_BOOLEAN)) der_read(&extension, DER_BOOLEAN);
        struct reader value = der_read(&extension, DER_OCTETS);
        if (extension.failed || (oid_has_prefix(oid, OID_CRL_DISTRIBUTION_POINTS) && !has_only_full_names(value)))
            return false;
    }
    return !field.failed;
}

/* RFC 5280 §4.1 */
static const char *check_certificate_cost(struct reader der)
{
    struct reader certificate = der_read(&der, DER_SEQUENCE), fields = der_read(&certificate, DER_SEQUENCE);
    if (der_is_next(&fields, DER_FIELD)) der_read(&fields, DER_FIELD); /* version */
    der_read(&fields, DER_INTEGER);                                    /* serial number */
    der_read(&fields, DER_SEQUENCE);                                   /* signature algorithm */
    der_read(&fields, DER_SEQUENCE);                                   /* issuer */
    der_read(&fields, DER_SEQUENCE);                                   /* validity */
    der_read(&fields, DER_SEQUENCE);                                   /* subject */
    if (!is_cheap_key(der_read(&fields, DER_SEQUENCE)))
        return "a certificate has an unsupported key; use a named curve, EdDSA, or RSA with a small exponent";

    while (der_is_next(&fields, DER_ISSUER_UNIQUE_ID) || der_is_next(&fields, DER_SUBJECT_UNIQUE_ID))
        der_read(&fields, *fields.at);
    if (reader_left(&fields) == 0 || are_cheap_extensions(der_read(&fields, DER_EXTENSIONS))) return NULL;
    return "a certificate has a malformed extension, or a CRL distribution point without a full name; issue a new one";
}

const char *tls_chain_limits_check(struct bytes message, bool is_tls_1_3)
{
    struct reader reader = reader_of(message);
    if (is_tls_1_3) read_vector(&reader, CONTEXT_LENGTH_BYTES);
    struct reader list = read_vector(&reader, CERTIFICATE_LENGTH_BYTES);

    const char *problem = NULL;
    for (unsigned count = 0; problem == NULL && reader_left(&list) > 0; count++) {
        if (count == CERTIFICATES_MAX) return "the chain has too many certificates; send only its intermediate CAs";
        problem = check_certificate_cost(read_vector(&list, CERTIFICATE_LENGTH_BYTES));
        if (is_tls_1_3) read_vector(&list, EXTENSIONS_LENGTH_BYTES);
    }
    return problem;
}
