/* Passwords are hashed on another thread, and also verified against hashes from other implementations. */
#include "os/crypto/bcrypt.h"

#include <dirent.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "../unit.h"

#define GUESS_COUNT 1024u
#define CROWD_COUNT 20000u

static struct os_loop *loop;
static struct os_passwords *passwords;
static struct {
    enum error error;
    char hash[PASSWORD_HASH_BYTES];
    unsigned position; /* position among all completed requests */
} results[CROWD_COUNT];
static unsigned done_count, expected;
static time_ns total_cpu_time;

static int begin(void **state)
{
    (void)state;
    alarm(100);
    loop = os_loop_new(NULL, NULL);
    passwords = os_passwords_new(loop, PASSWORDS_COST_MIN);
    done_count = 0;
    return 0;
}

static int finish(void **state)
{
    (void)state;
    os_passwords_free(passwords);
    os_loop_free(loop);
    return 0;
}

static void on_done(void *user, uint64_t number, enum error error, const char *hash, time_ns cpu_time)
{
    total_cpu_time += cpu_time;
    assert_ptr_equal(user, &done_count);
    results[number].error = error;
    results[number].position = done_count;
    snprintf(results[number].hash, sizeof results[number].hash, "%s", hash);
    if (++done_count == expected) loop_stop(os_loop_port(loop));
}

static enum error submit_from(uint64_t origin, uint64_t number, const char *password, const char *hash)
{
    const struct password_request question = {.password = bytes_of_string(password),
                                              .hash = bytes_of_string(hash),
                                              .origin = origin,
                                              .done = on_done,
                                              .user = &done_count,
                                              .number = number};
    return passwords_submit(os_passwords_port(passwords), &question);
}

static enum error submit(uint64_t number, const char *password, const char *hash)
{
    return submit_from(0, number, password, hash);
}

static void wait_for(unsigned count)
{
    expected = done_count + count;
    os_loop_run(loop);
}

TEST_WITH(a_hash_matches_only_its_password, begin, finish)
{
    assert_int_equal(submit(0, "secret", ""), ERR_OK);
    assert_int_equal(submit(1, "secret", ""), ERR_OK);
    wait_for(2);
    assert_int_equal(results[0].error, ERR_OK);
    assert_string_not_equal(results[0].hash, results[1].hash); /* each hash has its own salt */
    assert_int_equal(submit(2, "secret", results[0].hash), ERR_OK);
    assert_int_equal(submit(3, "Secret", results[0].hash), ERR_OK);
    assert_int_equal(submit(4, "", results[0].hash), ERR_OK);
    assert_int_equal(submit(5, "secret", "no hash"), ERR_OK);
    assert_int_equal(submit(6, "secret", "*"), ERR_OK);
    wait_for(5);
    assert_int_equal(results[2].error, ERR_OK);
    assert_int_equal(results[3].error, ERR_BAD_PASSWORD);
    assert_int_equal(results[4].error, ERR_BAD_PASSWORD);
    assert_int_equal(results[5].error, ERR_INTERNAL);
    assert_int_equal(results[6].error, ERR_BAD_PASSWORD);
}

/* The test vector of the first free implementation of bcrypt, which other implementations also use. */
TEST_WITH(hashes_of_other_implementations_are_understood, begin, finish)
{
    const char *hash = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
    assert_int_equal(submit(0, "U*U", hash), ERR_OK);
    assert_int_equal(submit(1, "U*V", hash), ERR_OK);
    wait_for(2);
    assert_int_equal(results[0].error, ERR_OK);
    assert_int_equal(results[1].error, ERR_BAD_PASSWORD);
}

/* Submits guesses from `origin_count` hosts, and returns their number. Some have failed by
   then, which identifies their origins as guessers. */
static unsigned guess(uint64_t origin_min, uint64_t origin_count, const char *hash)
{
    unsigned taken = 0;
    done_count = 0;
    for (unsigned i = 0; i < 2; i++) {
        if (i > 0) wait_for(10);
        for (; taken < 10 + i * GUESS_COUNT; taken++) {
            assert_int_equal(submit_from(origin_min + taken % origin_count, taken, "guess", hash), ERR_OK);
        }
    }
    return taken;
}

/* Returns true if the login, which came after all guesses, completed before most of them. Hashing all guesses takes a
   second. */
static bool has_overtaken(unsigned login, unsigned guesses)
{
    unsigned count = 0;
    for (unsigned i = 0; i < guesses; i++) {
        count += results[i].position > results[login].position && results[i].error == ERR_BAD_PASSWORD;
    }
    return count > GUESS_COUNT * 3 / 4;
}

static void make_hash(const char *password, char hash[PASSWORD_HASH_BYTES])
{
    assert_int_equal(submit(0, password, ""), ERR_OK);
    wait_for(1);
    memcpy(hash, results[0].hash, PASSWORD_HASH_BYTES);
}

TEST_WITH(guesses_delay_no_other_user, begin, finish)
{
    char alices[PASSWORD_HASH_BYTES], bobs[PASSWORD_HASH_BYTES];
    make_hash("alice's", alices);
    make_hash("bob's", bobs);
    /* Guesses come from many hosts, for users who don't exist, and then from alice's own host. */
    for (int i = 0; i < 2; i++) {
        unsigned taken = i == 0 ? guess(100, 5000, "*") : guess(7, 1, bobs);
        assert_int_equal(submit_from(7, taken, "mistyped", alices), ERR_OK); /* a correct password would be cached */
        wait_for(taken + 1 - done_count);
        assert_int_equal(results[taken].error, ERR_BAD_PASSWORD);
        assert_true(has_overtaken(taken, taken));
    }
}

TEST_WITH(guesses_at_a_user_do_not_delay_her_on_another_machine, begin, finish)
{
    char alices[PASSWORD_HASH_BYTES];
    make_hash("alice's", alices);
    unsigned taken = guess(100, 1, alices);
    assert_int_equal(submit_from(7, taken, "alice's", alices), ERR_OK);
    wait_for(taken + 1 - done_count);
    assert_int_equal(results[taken].error, ERR_OK);
    assert_true(has_overtaken(taken, taken));
    assert_int_equal(submit(0, "secret", ""), ERR_OK); /* in progress at the end; its result is dropped */
}

/* The cache confirms only the same password for the same hash. */
/* A lower priority would yield to other programs, too. */
TEST_WITH(passwords_are_hashed_at_the_usual_priority, begin, finish)
{
    for (unsigned i = 0; i < 4 * PASSWORDS_THREADS; i++) assert_int_equal(submit(i, "guess", "*"), ERR_OK);
    wait_for(4 * PASSWORDS_THREADS);

    DIR *threads = opendir("/proc/self/task");
    for (struct dirent *entry; (entry = readdir(threads)) != NULL;)
        assert_int_equal(getpriority(PRIO_PROCESS, (id_t)atoi(entry->d_name)), getpriority(PRIO_PROCESS, 0));
    closedir(threads);
}

/* This compares the threads' CPU time with the time that they were allowed, which holds however slow the machine is. */
TEST_WITH(guesses_get_a_quarter_of_a_core, begin, finish)
{
    time_ns began = clock_now();
    for (total_cpu_time = 0; total_cpu_time < TIME_NS_PER_S; wait_for(16)) {
        for (unsigned i = 0; i < 16; i++) assert_int_equal(submit_from(i, i, "guess", "*"), ERR_OK);
    }
    assert_true(total_cpu_time <= (clock_now() - began) / 4 + TIME_NS_PER_S * 6 / 10); /* half a second is the burst */
}

TEST_WITH(a_correct_password_is_cached, begin, finish)
{
    char alices[PASSWORD_HASH_BYTES], newer[PASSWORD_HASH_BYTES];
    make_hash("alice's", alices);
    make_hash("alice's", newer);
    assert_int_equal(submit(0, "alice's", alices), ERR_OK);
    wait_for(1);
    for (unsigned i = 0; i < 200; i++) assert_int_equal(submit(i, "alice'S", alices), ERR_OK);
    assert_int_equal(submit(200, "alice's", alices), ERR_OK);
    assert_int_equal(submit(201, "alice's", newer), ERR_OK);
    assert_int_equal(submit(202, "alice's", "*"), ERR_OK);
    wait_for(203);
    for (unsigned i = 0; i < 200; i++) assert_int_equal(results[i].error, ERR_BAD_PASSWORD);
    assert_int_equal(results[200].error, ERR_OK);
    assert_int_equal(results[201].error, ERR_OK);
    assert_int_equal(results[202].error, ERR_BAD_PASSWORD);
}

/* If each took a hash at this cost, the alarm would end the test. */
TEST_WITH(a_crowd_with_one_password_waits_for_one_hash, begin, finish)
{
    char alices[PASSWORD_HASH_BYTES];
    os_passwords_free(passwords);
    passwords = os_passwords_new(loop, 10);
    make_hash("alice's", alices);
    for (unsigned i = 0; i < CROWD_COUNT; i++) assert_int_equal(submit_from(i, i, "alice's", alices), ERR_OK);
    wait_for(CROWD_COUNT);
    for (unsigned i = 0; i < CROWD_COUNT; i++) assert_int_equal(results[i].error, ERR_OK);
}

/* Otherwise a guesser would only need to see which guess gets a prompt response. */
TEST_WITH(a_cached_password_does_not_overtake_guesses, begin, finish)
{
    char alices[PASSWORD_HASH_BYTES], bobs[PASSWORD_HASH_BYTES];
    make_hash("alice's", alices);
    make_hash("bob's", bobs);
    assert_int_equal(submit(0, "alice's", alices), ERR_OK);
    for (unsigned i = 1; i <= 256; i++) assert_int_equal(submit_from(7, i, "guess", alices), ERR_OK);
    wait_for(257);

    for (unsigned i = 0; i < 200; i++) assert_int_equal(submit_from(8, i, "guess", bobs), ERR_OK);
    assert_int_equal(submit_from(7, 200, "alice's", alices), ERR_OK);
    unsigned first = done_count;
    wait_for(201);
    assert_int_equal(results[200].error, ERR_OK);
    assert_true(results[200].position > first + 150);
}

static void stop_loop(void *user, uint64_t number, enum error error, const char *hash, time_ns cpu_time)
{
    (void)user, (void)number, (void)error, (void)hash, (void)cpu_time;
    loop_stop(os_loop_port(loop));
}

TEST_WITH(a_canceled_login_is_not_hashed, begin, finish)
{
    struct passwords *port = os_passwords_port(passwords);
    expected = 0;
    for (unsigned i = 0; i < CROWD_COUNT; i++) {
        assert_int_equal(submit(i, "guess", "*"), ERR_OK);
        if (i != CROWD_COUNT / 2) continue;
        struct password_request kept = {.hash = bytes_of_string("*"), .done = stop_loop, .number = CROWD_COUNT};
        assert_int_equal(passwords_submit(port, &kept), ERR_OK);
    }
    for (unsigned i = 0; i < CROWD_COUNT; i++) passwords_cancel(port, i);
    os_loop_run(loop);
    assert_true(done_count < CROWD_COUNT / 4);
}

TEST_WITH(long_passwords_are_compared_as_bcrypt_does, begin, finish)
{
    char longest[PASSWORD_HASH_BYTES] = "", longer[600] = "";
    memset(longest, 'x', 72);
    memset(longer, 'x', sizeof longer - 1);
    assert_int_equal(submit(0, longest, ""), ERR_OK);
    wait_for(1);
    char hash[PASSWORD_HASH_BYTES];
    snprintf(hash, sizeof hash, "%s", results[0].hash);
    assert_int_equal(submit(1, longest, hash), ERR_OK);
    assert_int_equal(submit(2, longer, hash), ERR_OK);
    assert_int_equal(submit(3, longest + 1, hash), ERR_OK);
    wait_for(3);
    assert_int_equal(results[1].error, ERR_OK);
    assert_int_equal(results[2].error, ERR_OK);
    assert_int_equal(results[3].error, ERR_BAD_PASSWORD);
}
