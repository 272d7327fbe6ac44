import ca.uhn.fhir.context.FhirContext;
import ca.uhn.fhir.rest.annotation.ConditionalUrlParam;
import ca.uhn.fhir.rest.annotation.Create;
import ca.uhn.fhir.rest.annotation.IdParam;
import ca.uhn.fhir.rest.annotation.OptionalParam;
import ca.uhn.fhir.rest.annotation.Read;
import ca.uhn.fhir.rest.annotation.ResourceParam;
import ca.uhn.fhir.rest.annotation.Search;
import ca.uhn.fhir.rest.annotation.Transaction;
import ca.uhn.fhir.rest.annotation.TransactionParam;
import ca.uhn.fhir.rest.annotation.Update;
import ca.uhn.fhir.rest.api.MethodOutcome;
import ca.uhn.fhir.rest.param.TokenParam;
import ca.uhn.fhir.rest.server.IResourceProvider;
import ca.uhn.fhir.rest.server.RestfulServer;
import ca.uhn.fhir.rest.server.exceptions.PreconditionFailedException;
import ca.uhn.fhir.rest.server.exceptions.ResourceNotFoundException;
import ca.uhn.fhir.rest.server.exceptions.UnprocessableEntityException;
import java.net.URLDecoder;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.ee10.servlet.ServletHolder;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.server.ServerConnector;
import org.hl7.fhir.r4.model.Bundle;
import org.hl7.fhir.r4.model.IdType;
import org.hl7.fhir.r4.model.Identifier;
import org.hl7.fhir.r4.model.Observation;

/**
 * "java HapiServer PORT" runs HAPI's server on loopback. It stores Observations in memory and supports conditional
 * requests.
 */
public class HapiServer {
  public static void main(String[] arguments) throws Exception {
    Observations observations = new Observations();
    RestfulServer fhir = new RestfulServer(FhirContext.forR4());
    fhir.setResourceProviders(observations);
    fhir.registerProvider(new Transactions(observations));
    Server server = new Server();
    ServerConnector connector = new ServerConnector(server);
    connector.setHost("127.0.0.1");
    connector.setPort(Integer.parseInt(arguments[0]));
    server.addConnector(connector);
    ServletContextHandler context = new ServletContextHandler("/");
    context.addServlet(new ServletHolder(fhir), "/r4/*");
    server.setHandler(context);
    server.start();
    System.out.println("READY");
  }

  public static class Observations implements IResourceProvider {
    private final Map<String, Observation> observations = new TreeMap<>();

    @Override
    public Class<Observation> getResourceType() {
      return Observation.class;
    }

    @Create
    public synchronized MethodOutcome create(
        @ResourceParam Observation observation, @ConditionalUrlParam String condition) {
      if (observation.getCode().getText().startsWith("refuse")) {
        throw new UnprocessableEntityException("Jane Doe is not there");
      }
      if (condition != null) {
        String text = URLDecoder.decode(condition.replaceFirst(".*identifier=", ""), StandardCharsets.UTF_8);
        List<Observation> matches = search(new TokenParam(text.split("\\|")[0], text.split("\\|")[1]));
        if (matches.size() > 1) {
          throw new PreconditionFailedException("several match");
        }
        if (!matches.isEmpty()) {
          return new MethodOutcome(matches.get(0).getIdElement(), false);
        }
      }
      return new MethodOutcome(store(observation, String.valueOf(observations.size() + 1), 1), true);
    }

    @Update
    public synchronized MethodOutcome update(@IdParam IdType id, @ResourceParam Observation observation) {
      Observation existing = observations.get(id.getIdPart());
      long version = existing == null ? 0 : existing.getIdElement().getVersionIdPartAsLong();
      if (id.hasVersionIdPart() && id.getVersionIdPartAsLong() != version) {
        throw new PreconditionFailedException("another version is there");
      }
      return new MethodOutcome(store(observation, id.getIdPart(), version + 1), existing == null);
    }

    private IdType store(Observation observation, String id, long version) {
      IdType versionedId = new IdType("Observation", id, String.valueOf(version));
      observation.setId(versionedId);
      observation.getMeta().setVersionId(String.valueOf(version));
      observations.put(id, observation);
      return versionedId;
    }

    @Read
    public synchronized Observation read(@IdParam IdType id) {
      Observation observation = observations.get(id.getIdPart());
      if (observation == null) {
        throw new ResourceNotFoundException(id);
      }
      return observation;
    }

    @Search
    public synchronized List<Observation> search(@OptionalParam(name = "identifier") TokenParam token) {
      return observations.values().stream().filter(each -> token == null || hasIdentifier(each, token)).toList();
    }

    private static boolean hasIdentifier(Observation observation, TokenParam token) {
      for (Identifier each : observation.getIdentifier()) {
        if (each.getValue().equals(token.getValue()) && each.getSystem().equals(token.getSystem())) {
          return true;
        }
      }
      return false;
    }
  }

  public static class Transactions {
    private final Observations observations;

    Transactions(Observations observations) {
      this.observations = observations;
    }

    @Transaction
    public Bundle transaction(@TransactionParam Bundle request) {
      Bundle response = new Bundle().setType(Bundle.BundleType.TRANSACTIONRESPONSE);
      for (Bundle.BundleEntryComponent entry : request.getEntry()) {
        String condition = entry.getRequest().getIfNoneExist();
        MethodOutcome outcome = observations.create((Observation) entry.getResource(), condition);
        response.addEntry().getResponse().setStatus(outcome.getCreated() ? "201 Created" : "200 OK");
      }
      return response;
    }
  }
}
