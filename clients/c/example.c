/* cc -std=c23 example.c -I clients/c -L clients/c/target/debug -l edge_gateway_c */
#include <edge_gateway.h>
#include <stdio.h>

int main(int argc, char **argv) {
  eg_client *client;
  char *error, *answer;
  if (argc != 2 || eg_open(argv[1], &client, &error) != EG_OK) return 2;
  if (eg_write(client, "recipes/7", (const uint8_t *)"speed=42", 8, nullptr, &error) != EG_OK) {
    puts(error);
    return 1;
  }
  uint8_t *value;
  size_t size;
  if (eg_read(client, "recipes/7", &value, &size, nullptr, nullptr) == EG_OK) {
    printf("%.*s\n", (int)size, (char *)value);
    eg_free_value(value, size);
  }
  if (eg_call(client, "list", "{\"prefix\": \"recipes/\"}", &answer, nullptr) == EG_OK) {
    puts(answer);
    eg_free(answer);
  }
  if (eg_read(client, "recipes/8", &value, &size, nullptr, &error) == EG_NOT_FOUND) {
    puts(error);
    eg_free(error);
  }
  eg_close(client);
  return 0;
}
