/* server PORT CERTIFICATE KEY USER PASSWORD: serves a press on loopback until standard input is closed. */
#include <open62541/plugin/accesscontrol_default.h>
#include <open62541/server.h>
#include <open62541/server_config_default.h>
#include <math.h>
#include <poll.h>
#include <stddef.h>

#include "peer.h"

typedef struct {
    UA_Float speed;
    UA_Int16 stage;
} Recipe;

static UA_Server *server;
static UA_UInt16 namespace_index;

static UA_NodeId node(char *name) { return UA_NODEID_STRING(namespace_index, name); }

static void add_variant(char *name, UA_Variant value, UA_Int32 rank) {
    UA_VariableAttributes attributes = UA_VariableAttributes_default;
    attributes.value = value;
    attributes.dataType = value.type->typeId;
    attributes.valueRank = rank;
    attributes.arrayDimensions = value.arrayDimensions;
    attributes.arrayDimensionsSize = value.arrayDimensionsSize;
    attributes.accessLevel = UA_ACCESSLEVELMASK_READ | UA_ACCESSLEVELMASK_WRITE;
    CHECK(UA_Server_addVariableNode(server, node(name), node("Press"), UA_NS0ID(HASCOMPONENT),
                                    UA_QUALIFIEDNAME(namespace_index, name), UA_NS0ID(BASEDATAVARIABLETYPE), attributes, NULL,
                                    NULL));
}

static void add(char *name, void *content, const UA_DataType *type) {
    UA_Variant value;
    UA_Variant_setScalar(&value, content, type);
    add_variant(name, value, UA_VALUERANK_SCALAR);
}

static void add_extreme_values(void) {
    UA_String latin1 = UA_STRING("Gr\xf6\xdf" "e"), unset = UA_STRING_NULL;
    add("Latin1", &latin1, &UA_TYPES[UA_TYPES_STRING]);
    add("NullText", &unset, &UA_TYPES[UA_TYPES_STRING]);
    add("Never", &(UA_DateTime){UA_INT64_MAX}, &UA_TYPES[UA_TYPES_DATETIME]);
    add("NullTime", &(UA_DateTime){0}, &UA_TYPES[UA_TYPES_DATETIME]);
    add("Odd", &(UA_Int64){(1LL << 53) + 1}, &UA_TYPES[UA_TYPES_INT64]);
    add("Largest", &(UA_UInt64){UA_UINT64_MAX}, &UA_TYPES[UA_TYPES_UINT64]);
    add("NaN", &(UA_Double){NAN}, &UA_TYPES[UA_TYPES_DOUBLE]);
}

/* The library gives the data type a definition, but no encoding node that would lead back to it. */
static void add_recipe(void) {
    static UA_DataTypeMember members[] = {
        {.memberName = "Speed", .memberType = &UA_TYPES[UA_TYPES_FLOAT]},
        {.memberName = "Stage", .memberType = &UA_TYPES[UA_TYPES_INT16]},
    };
    UA_DataType type = {
        .typeName = "Recipe",
        .typeId = UA_NODEID_NUMERIC(namespace_index, 3001),
        .binaryEncodingId = UA_NODEID_NUMERIC(namespace_index, 5001),
        .memSize = sizeof(Recipe),
        .typeKind = UA_DATATYPEKIND_STRUCTURE,
        .pointerFree = true,
        .membersSize = 2,
        .members = members,
    };
    CHECK(UA_Server_addDataType(server, UA_NS0ID(STRUCTURE), &type));
    CHECK(UA_Server_addDataTypeNode(server, type.typeId, UA_NS0ID(STRUCTURE), UA_NS0ID(HASSUBTYPE),
                                    UA_QUALIFIEDNAME(namespace_index, "Recipe"), UA_DataTypeAttributes_default, NULL, NULL));
    add("Recipe", &(Recipe){1.5f, 7}, UA_Server_findDataType(server, &type.typeId));
}

static void add_press(void) {
    namespace_index = UA_Server_addNamespace(server, "urn:acme:press");
    CHECK(UA_Server_addObjectNode(server, node("Press"), UA_NS0ID(OBJECTSFOLDER), UA_NS0ID(ORGANIZES),
                                  UA_QUALIFIEDNAME(namespace_index, "Press"), UA_NS0ID(BASEOBJECTTYPE),
                                  UA_ObjectAttributes_default, NULL, NULL));
    UA_String xml = UA_STRING("<a>1</a>");
    add("Temp", &(UA_Double){20.5}, &UA_TYPES[UA_TYPES_DOUBLE]);
    add("Range", &(UA_Range){1.0, 2.0}, &UA_TYPES[UA_TYPES_RANGE]);
    add("Xml", &xml, &UA_TYPES[UA_TYPES_XMLELEMENT]);

    UA_Int32 cells[] = {1, 2, 3, 4, 5, 6};
    UA_UInt32 dimensions[] = {2, 3};
    UA_Variant table;
    UA_Variant_setArray(&table, cells, 6, &UA_TYPES[UA_TYPES_INT32]);
    table.arrayDimensions = dimensions;
    table.arrayDimensionsSize = 2;
    add_variant("Table", table, UA_VALUERANK_TWO_DIMENSIONS);
    add_extreme_values();
    add_recipe();
}

int main(int count, char **arguments) {
    if (count != 6) return 2;
    FILE *results = open_results();
    UA_ByteString certificate = read_file(arguments[2]), key = read_file(arguments[3]);
    static UA_ServerConfig config;
    CHECK(UA_ServerConfig_setDefaultWithSecurityPolicies(&config, 0, &certificate, &key, NULL, 0, NULL, 0, NULL, 0));
    UA_CertificateGroup_AcceptAll(&config.secureChannelPKI);
    UA_CertificateGroup_AcceptAll(&config.sessionPKI);
    config.applicationDescription.applicationUri = UA_STRING_ALLOC("urn:test:peer");

    char url[64];
    snprintf(url, sizeof url, "opc.tcp://127.0.0.1:%s", arguments[1]);
    config.serverUrls = UA_String_new();
    config.serverUrls[0] = UA_STRING_ALLOC(url);
    config.serverUrlsSize = 1;

    UA_UsernamePasswordLogin login = {UA_STRING(arguments[4]), UA_STRING(arguments[5])};
    CHECK(UA_AccessControl_default(&config, true, NULL, 1, &login));
    server = UA_Server_newWithConfig(&config);
    add_press();
    CHECK(UA_Server_run_startup(server));
    fputs("READY\n", results);
    fflush(results);
    while (poll(&(struct pollfd){STDIN_FILENO, POLLIN, 0}, 1, 0) == 0) UA_Server_run_iterate(server, true);
    return 0;
}
