#include "cli/table.h"

#include "../unit.h"

static void assert_table(enum table_style style, const char *rows, const char *expected)
{
    struct buffer text = {0};
    buffer_append_string(&text, rows);
    table_format(&text, style);
    assert_string_equal(buffer_string(&text), expected);
    buffer_free(&text);
}

TEST(a_column_fits_its_widest_cell_unless_that_ends_its_row)
{
    assert_table(TABLE_PLAIN, "A\tB\tC\nsüß\t\t1\nx\tnot running\n",
                 "A    B  C\n"
                 "süß     1\n"
                 "x    not running\n");
}

TEST(the_styles_of_etcdctl_keep_empty_cells)
{
    assert_table(TABLE_COMMAS, "A\tBC\n1234\t\n", "1234, \n");
    assert_table(TABLE_BOXED, "A\tBC\n1234\t\n5\t6\n",
                 "┌──────┬────┐\n"
                 "│  A   │ BC │\n"
                 "├──────┼────┤\n"
                 "│ 1234 │    │\n"
                 "│    5 │  6 │\n"
                 "└──────┴────┘\n");
}

TEST(surplus_tabs_and_a_missing_newline_do_no_harm)
{
    assert_table(TABLE_COMMAS, "\n\t\t\t\t\t\t\t\t\t\t\t\t\t\t\ta\tb", ", , , , , , , , , , , , , , , a\tb\n");
}
