// JSON with Jackson 2, which Spring Boot 3 uses.
package dev.groupcache.spring;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.jsontype.BasicPolymorphicTypeValidator;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.LinkedHashSet;
import java.util.Set;

final class Jackson2Mapper implements JsonFormat.Mapper {
    private final JsonMapper mapper;

    Jackson2Mapper(AllowedClasses allowed) {
        BasicPolymorphicTypeValidator.Builder subtypes = BasicPolymorphicTypeValidator.builder();
        allowed.prefixes().forEach(subtypes::allowIfSubType);
        mapper = JsonMapper.builder()
                .findAndAddModules()
                .addModule(new SimpleModule().addAbstractTypeMapping(Set.class, LinkedHashSet.class))
                .polymorphicTypeValidator(subtypes.build())
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
                .enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID)
                .build();
    }

    @Override
    public byte[] write(Object value, Type type) throws IOException {
        return mapper.writerFor(mapper.constructType(type)).writeValueAsBytes(value);
    }

    @Override
    public Object read(byte[] json, Type type) throws IOException {
        return mapper.readValue(json, mapper.constructType(type));
    }
}
