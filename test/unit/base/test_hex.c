#include "base/hex.h"

#include "../unit.h"
#include "base/types.h"

TEST(bytes_are_encoded_in_lowercase_and_decoded_again)
{
    const uint8_t data[] = {0x01, 0x23, 0x45, 0x67, 0x89, 0xab, 0xcd, 0xef, 0x00};
    char text[HEX_TEXT_BYTES(sizeof data)];
    assert_ptr_equal(hex_encode(bytes_of(data, sizeof data), text), text + 2 * sizeof data);
    assert_string_equal(text, "0123456789abcdef00");

    uint8_t decoded[sizeof data];
    assert_true(hex_decode(bytes_of_string(text), decoded, sizeof decoded));
    assert_memory_equal(decoded, data, sizeof data);

    hex_encode(bytes_of(NULL, 0), text);
    assert_string_equal(text, "");
}

TEST(only_lowercase_digits_of_the_exact_length_are_decoded)
{
    uint8_t out;
    for (unsigned byte = 0; byte <= UINT8_MAX; byte++) {
        bool is_digit = (byte >= '0' && byte <= '9') || (byte >= 'a' && byte <= 'f');
        assert_int_equal(hex_decode(bytes_of((uint8_t[]){byte, '0'}, 2), &out, 1), is_digit);
        assert_int_equal(hex_decode(bytes_of((uint8_t[]){'0', byte}, 2), &out, 1), is_digit);
    }
    assert_false(hex_decode(bytes_of_string("0"), &out, 1));
    assert_false(hex_decode(bytes_of_string("000"), &out, 1));
}

TEST(numbers_have_1_to_16_digits)
{
    char text[] = "................!";
    hex_encode_number(0x1234abcd, text);
    assert_string_equal(text, "000000001234abcd!");

    uint64_t number;
    assert_true(hex_decode_number(bytes_of_string("a"), &number));
    assert_int_equal(number, 10);
    assert_true(hex_decode_number(bytes_of_string("fedcba9876543210"), &number));

    static const char *const invalid[] = {"", "00000000000000001", "0x1", "-1", " 1", "1 ", "A"};
    for (size_t i = 0; i < ARRAY_COUNT(invalid); i++) {
        assert_false(hex_decode_number(bytes_of_string(invalid[i]), &number));
    }
    assert_int_equal(number, 0xfedcba9876543210);
}
